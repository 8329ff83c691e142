// The continuous backup, and the intervals that can be restored from it, from journals and from history.

import { acknowledgeLosses, editBackup, stopBackup } from "../actions/backup.js";
import { intro, obstacle } from "../kit/admin.js";
import { get } from "../kit/api.js";
import { fill, h, render, svg } from "../kit/dom.js";
import { moment, number } from "../kit/format.js";
import { badge, button, empty } from "../kit/parts.js";
import { link } from "../kit/route.js";
import { mayWrite, state } from "../kit/state.js";
import { showConditions } from "./conditions.js";
import { coverage, settings, sourceOf } from "./jobs.js";

const [second, minute, hour, day] = [1000, 60e3, 3600e3, 86400e3];
const ranges = new Map([["", ["All", 0]], ["week", ["Week", 7 * day]], ["day", ["Day", day]], ["hour", ["Hour", hour]]]);
const steps = [5 * second, 15 * second, 30 * second, minute, 2 * minute, 5 * minute, 15 * minute, 30 * minute, hour, 3 * hour, 6 * hour, 12 * hour, day, 2 * day, 7 * day, 14 * day, 30 * day, 90 * day, 365 * day];
const mostTicks = 4; // A phone shows every other label.

/** ticks returns round local times between start and end, as [time, label]. */
function ticks(start, end) {
  const step = steps.find((s) => (end - start) / s <= mostTicks) ?? steps.at(-1);
  const offset = new Date(end).getTimezoneOffset() * minute;
  const found = [];
  for (let time = Math.ceil((start - offset) / step) * step + offset; time < end; time += step) {
    const text = new Date(time - offset).toISOString();
    found.push([time, step >= day || text.includes("T00:00:00") ? text.slice(0, 10) : text.slice(11, step < minute ? 19 : 16)]);
  }
  return found;
}

/** timeAxis draws one lane for each source. It covers the given length of time up to now, or all intervals if that is 0. */
function timeAxis({ Coverage = [], Losses = [] }, length) {
  const bars = [...Coverage.map((i) => ({ ...i, tone: "good" })), ...Losses.map((i) => ({ ...i, tone: "bad" }))]
    .map((i) => ({ ...i, from: Date.parse(i.First.Time ?? i.Last.Time), to: Date.parse(i.Until ?? i.Last.Time) }))
    .filter((bar) => bar.from > 0 && bar.to > 0);
  const end = Math.max(Date.now(), ...bars.map((bar) => bar.to));
  const start = length ? end - length : Math.min(end - minute, ...bars.map((bar) => bar.from));
  const at = (time) => Math.max(0, (time - start) * 100 / (end - start));
  const marks = ticks(start, end);
  const draw = (bar) => {
    const width = Math.max(0.5, at(bar.to) - at(bar.from)); // A short interval stays visible.
    return svg(`rect.${bar.tone}`, { x: `${Math.min(at(bar.from), 100 - width)}%`, width: `${width}%`, y: "20%", height: "60%", rx: 3 },
      svg("title", `${sourceOf(bar)}: ${bar.tone === "bad" ? "lost " : ""}revisions ${number(bar.First.Revision)} to ${number(bar.Last.Revision)}, ${moment(bar.from).textContent} to ${moment(bar.to).textContent}`));
  };
  return h("div.time-axis", { role: "img", "aria-label": "The restorable intervals over time. The table below lists them." },
    [...Map.groupBy(bars, ({ Source, Name }) => sourceOf({ Source, Name }))].map(([source, lane]) => [
      h("strong", source),
      svg("svg.lane", marks.map(([time]) => svg("line", { x1: `${at(time)}%`, x2: `${at(time)}%`, y2: "100%" })), lane.filter((bar) => bar.to >= start).map(draw)),
    ]),
    h("span"),
    svg("svg.ticks", marks.map(([time, label]) => at(time) > 6 && at(time) < 94 && svg("text", { x: `${at(time)}%`, y: "75%" }, label))));
}

export default async function showBackup({ root, query, signal, live }) {
  const problem = await obstacle("the backup", "operator");
  if (problem) return fill(root, problem);
  showConditions({ root, live }, /(backup|coverage|journal)_|writes_unrecovered/);
  const [mayConfigure, mayAcknowledge] = await mayWrite(["acl"], ["operator"]);
  let range = ranges.has(query.range) ? query.range : "";
  fill(root, h("p.muted", "Loading from the leader…"));

  const rangeButton = ([key, [label]]) => button(label, () => {
    history.replaceState(null, "", link("admin", "backup", { range: (range = key) }));
    refresh();
  }, { "aria-pressed": String(key === range) });

  const refresh = live("pulse", async () => {
    if (state.cutOff) return render(root, empty("Unavailable", "This information comes from the leader, which this node cannot reach."));
    const status = await get("backup", {}, signal);
    const { Settings, Losses, Coverage } = status;
    render(root,
      intro("The backup records every change, so that the cluster or a prefix can be restored to any point in time.",
        mayAcknowledge && Losses && button("Acknowledge losses…", acknowledgeLosses),
        mayConfigure && button(Settings ? "Edit the backup…" : "Set up the backup…", () => editBackup(Settings), { kind: Settings ? "" : "primary" }),
        mayConfigure && Settings && button("Stop…", () => stopBackup(Settings), { kind: "danger" })),
      Settings ? settings(status) : empty("No backup is configured", "History is stored on the nodes themselves, so it does not survive the loss of the cluster."),
      (Coverage || Losses) && [
        h("div.heading", h("h2", "Restorable points in time"), h("div.actions", [...ranges].map(rangeButton))),
        h("div.card", h("div.strip", h("span", badge("restorable", "good"), " ", Losses && badge("lost", "bad")), h("span.muted", "The axis ends now.")), timeAxis(status, ranges.get(range)[1])),
        coverage(Coverage),
        h("p.muted", "To go back to one of these points in time, see ", h("code", "holdfast undo --help"), " and ", h("code", "holdfast restore --help"), "."),
      ]);
  });
}
