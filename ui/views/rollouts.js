// The list of rollouts, and at #/rollouts/ID the waves and the sites of one.

import { isOver, rolloutActions } from "../actions/rollouts.js";
import { by, denied, loadStyles, notAtEdge, recordTable } from "../kit/admin.js";
import { get, path } from "../kit/api.js";
import { fill, h, render } from "../kit/dom.js";
import { moment, name, number, plural, size } from "../kit/format.js";
import { badge, button, empty, facts, heading, icon, input, notice } from "../kit/parts.js";
import { link } from "../kit/route.js";
import { administers, mayRead, mayWrite, state } from "../kit/state.js";
import { showConditions } from "./conditions.js";

const page = 50; // sites

const tones = { running: "info", complete: "good", paused: "warn", "awaiting-approval": "warn", "rolling-back": "warn", "rolled-back": "warn" };

/** siteTones lists the states of sites, beginning with those that need the most attention. */
const siteTones = { failed: "bad", "already-failing": "warn", silent: "warn", offline: "warn", skipped: "info", applied: "good", "rolled-back": "", pending: "" };

const urgency = (siteState) => Object.keys(siteTones).indexOf(siteState);
const siteUrgency = (t) => urgency(t.State === "pending" && t.Reason ? "skipped" : t.State);
const words = (text) => text.replaceAll("-", " ");
const toneOf = (r) => (r.Halted ? "bad" : tones[r.State] ?? "info");
const stateOf = (r) => badge(words(r.State), toneOf(r));

const counts = (byState) => h("div.tags", Object.entries(byState ?? {}).sort(([a], [b]) => urgency(a) - urgency(b))
  .map(([siteState, n]) => n > 0 && badge(`${number(n)} ${words(siteState)}`, siteTones[siteState])));

function list(all) {
  if (!all?.length) return empty("No rollouts", "To start one, see ", h("code", "holdfast rollout start --help"), ".");
  return recordTable("Rollouts", ["Name", "State", "Wave", "To", "Sites", "Started"], [...all].reverse().map((r) =>
    [h("a.title", { href: link("rollouts", r.ID) }, r.ID), stateOf(r), r.Wave, name(r.To), counts(r.Counts), moment(r.Created)]));
}

function summary(r) {
  const waves = {};
  for (const { Wave, State } of r.Targets ?? []) {
    waves[Wave] ??= {};
    waves[Wave][State] = (waves[Wave][State] ?? 0) + 1;
  }
  return [
    h("div.stack",
      r.Reason && notice(toneOf(r), r.Halted ? `Halted in wave ${r.Wave}:` : "Status:", h("bdi.whole", r.Reason)),
      h("div.card", facts({
        State: stateOf(r), From: name([r.From, ...r.Layers ?? []].join(", ")), To: name(r.To),
        Sites: r.Sites.join(", "), Started: moment(r.Created), "Bake time": r.Bake,
        "Allowed failures": r.MaxFailures ?? "0",
        Version: `${plural(r.Keys, "key")}, ${size(r.Bytes)}, revision ${number(r.Index)}`,
      }))),
    h("h2", "Waves"),
    recordTable("Waves", ["Wave", "Sites"], Object.entries(waves).map(([wave, byState]) =>
      [h("span", wave === "0" ? "No wave" : `Wave ${wave}`, " ", Number(wave) === r.Wave && !isOver(r) && badge("current", "info")), counts(byState)])),
  ];
}

/** siteList returns the element for a rollout's sites with their filter, and a function that updates it. */
function siteList() {
  let [targets, limit] = [[], page];
  const filter = input({ type: "search", placeholder: "Filter by name, state or reason", "aria-label": "Filter sites", oninput: draw });
  const rows = h("div.stack");
  const node = h("div.stack.spaced", { hidden: true }, h("h2", "Sites"), h("div.bar", filter), rows);

  function showMore() {
    limit += page;
    draw();
  }

  function draw() {
    const wanted = filter.value.trim().toLowerCase();
    const matching = targets.filter((t) => [t.Site, words(t.State), t.Reason].some((text) => text?.toLowerCase().includes(wanted)));
    if (matching.length === 0) return render(rows, empty("No site matches the filter"));
    render(rows,
      recordTable("Sites", ["Site", "Wave", "State", "Reason"], matching.slice(0, limit).map((t) =>
        [h("div.tags", h("strong", t.Site)), t.Wave || "–", badge(words(t.State), siteTones[t.State]), h("bdi.whole", t.Reason || "–")])),
      matching.length > limit && h("div.actions", h("span.muted", `${number(limit)} of ${plural(matching.length, "site")}`), button("Show more", showMore)));
  }

  return [node, (next = []) => {
    targets = next.sort((a, b) => siteUrgency(a) - siteUrgency(b) || a.Wave - b.Wave || by("Site")(a, b));
    node.hidden = targets.length === 0;
    draw();
  }];
}

/** mayControl reports whether to offer actions: to an operator, or to a token that writes the targets, like that of a CI job. */
async function mayControl({ To, Targets }) {
  const site = Targets?.find((t) => t.State !== "skipped")?.Site ?? "";
  return (await mayWrite(["operator"], ["key_prefix", To.replaceAll("{site}", site)])).includes(true) && administers();
}

export default async function showRollouts({ root, key: id, signal, live }) {
  const title = (actions) => heading(id ? [h("a", { href: link("rollouts") }, "Rollouts"), icon("chevron"), name(id)] : "Rollouts", "", actions);
  const [operator] = await Promise.all([mayRead("operator"), loadStyles()]);
  if (state.edge) return fill(root, title(), notAtEdge("rollouts"));
  if (!id && operator) showConditions({ root, live }, /^rollout_/);
  const top = h("div.stack.spaced", title(), h("p.muted", "Loading from the leader…"));
  const [sites, setSites] = siteList();
  let forbidden = false;
  let writable;
  fill(root, top, sites);
  live("pulse", async () => {
    if (forbidden) return; // Each denied request would be logged.
    try {
      if (state.cutOff) throw new Error("This information comes from the leader, which this node cannot reach.");
      const result = await get(id ? path("rollouts", id) : "rollouts", { stale: false }, signal);
      if (!id) return render(top, title(), list(result));
      writable ??= await mayControl(result);
      render(top, title(writable && rolloutActions(result)), summary(result));
      setSites(result.Targets);
    } catch (error) {
      forbidden = error.status === 403;
      render(top, title(), forbidden ? denied("rollouts", 'operator = "read"') : empty("Unavailable", error.message));
      setSites();
    }
  });
}
