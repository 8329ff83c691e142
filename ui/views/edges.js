// The edges and site policies in the cluster view. A cluster may have thousands of edges, so the view shows a summary
// for each member, and one page of edges with the problems first.

import { fill, h, render } from "../kit/dom.js";
import { name, number, plural, span } from "../kit/format.js";
import { badge, button, empty, input, notice, table } from "../kit/parts.js";
import { link } from "../kit/route.js";
import { state } from "../kit/state.js";

const page = 25; // edges
const policiesShown = 10;
const upstreamsShown = 20;
const staleAfter = 30; // seconds, as in the metric of stale edges
const noMember = "(unknown)";

/** The statuses of an edge and their tones, the most severe first. */
const tones = { cloned: "bad", unreachable: "bad", faulty: "bad", unknown: "", paused: "warn", stale: "warn", "catching up": "warn", "in sync": "good" };
const severity = Object.keys(tones);

/** pathOf returns the names of the nodes through which an edge gets its changes, from the first to the edge itself. */
function pathOf(edge, byName) {
  const path = [edge.Name];
  for (let next = edge.Upstream; next && !path.includes(next); next = byName.get(next)?.Upstream) path.unshift(next);
  return path;
}

function statusOf({ State, Staleness, Problem, Cloned }, unheard) {
  if (Cloned) return "cloned";
  if (State === "unreachable") return unheard ? "unknown" : State;
  if (Problem) return "faulty";
  if (State === "paused") return State;
  if (State !== "level") return "catching up";
  if (!(Staleness >= 0 && Staleness <= staleAfter)) return "stale";
  return state.cutOff ? "unknown" : "in sync";
}

/**
 * surveyEdges turns a response of /v1/edges into a list of edges with their path, member and status. The sites with
 * the worst problems come first, and within a site each relay precedes the edges that it feeds.
 */
export function surveyEdges({ Edges, Silent = [] }) {
  const byName = new Map(Edges.map((e) => [e.Name, e]));
  const worst = new Map();
  const edges = Edges.map((e) => {
    const path = pathOf(e, byName);
    const member = byName.has(path[0]) ? noMember : path[0];
    const status = statusOf(e, member === noMember ? Silent.length > 0 : Silent.includes(member));
    worst.set(e.Site, Math.min(worst.get(e.Site) ?? Infinity, severity.indexOf(status)));
    return { ...e, path, member, status };
  });
  const { compare } = new Intl.Collator("en", { numeric: true });
  return edges.sort((a, b) => worst.get(a.Site) - worst.get(b.Site) || compare(a.Site, b.Site) || compare(a.path.join(" "), b.path.join(" ")));
}

const sitesOf = (edges) => [...new Set(edges.map((e) => e.Site))];

const ageOf = (seconds) => (seconds >= 0 ? span(seconds * 1000) : "unknown");

/** edgeCounts renders the number of edges with each status. */
export const edgeCounts = (edges) => severity.map((status) => {
  const n = edges.filter((e) => e.status === status).length;
  return n > 0 && [badge(`${number(n)} ${status}`, tones[status]), " "];
});

/** siteStatus returns the tone and the label of a site with these edges. */
export function siteStatus(edges) {
  const [worst, ...others] = severity.filter((status) => edges.some((e) => e.status === status));
  if (others.length > 0) return [worst === "cloned" ? "bad" : "warn", worst === "cloned" ? worst : "degraded"];
  return [tones[worst], worst === "unreachable" ? "cut off" : worst];
}

/** upstreams summarizes the edges behind each of the members that feed the most. */
function upstreams(edges, chosen, choose) {
  const groups = [...Map.groupBy(edges, (e) => e.member)].sort(([, a], [, b]) => b.length - a.length).slice(0, upstreamsShown);
  return table("Upstreams", [["Fed by", "tight"], ["Sites", "figure"], "Edges", ["Highest staleness", "figure.aside"]],
    groups.sort(([a], [b]) => a.localeCompare(b)).map(([member, fed]) => [
      button(member, () => choose(member === chosen ? "" : member), { "aria-pressed": String(member === chosen), "aria-label": `Show only the edges of ${member}` }),
      number(sitesOf(fed).length), edgeCounts(fed), ageOf(fed.reduce((most, e) => Math.max(most, e.Staleness), -1)),
    ]));
}

const labelsOf = ({ Labels = {} }) => Object.entries(Labels).map(([key, value]) => `${key}=${value}`);

/** siteLabels renders the labels of a site, or of an edge's site. */
export const siteLabels = (holder) => labelsOf(holder).length > 0 && h("div", h("small.muted", labelsOf(holder).join(" ")));

const edgeTable = (edges) => table("Edges", ["Site", "Path to the edge", "State", ["Revision", "figure.aside"], ["Staleness", "figure"], ["Version", "aside"]],
  edges.map((e) => [
    [e.Site, siteLabels(e)],
    h("div.path", e.path.slice(0, -1).map((node) => [h("span.muted", `${node} →`), " "]), h("strong", e.Name)),
    [badge(e.status, tones[e.status]), e.Problem && h("div", h("small", e.Problem))],
    e.Applied ? number(e.Applied) : "unknown", ageOf(e.Staleness),
    [e.Version, e.Outdated && [" ", badge("outdated", "warn")], h("div", h("small.muted", `protocol ${e.Level ?? "unknown"}`))],
  ]));

function policyTable(policies) {
  const list = (prefixes) => prefixes?.length > 0 && prefixes.map((prefix) => h("div", h("code", name(prefix))));
  return [
    h("h2", "Site policies"),
    table("Site policies", ["Sites", "Keys held", "Keys that it may change"], policies.slice(0, policiesShown).map((p) =>
      [h("strong", p.Site), p.NoKeys ? "none" : list(p.Prefixes) || "all", p.ReadOnly ? "none" : list(p.WritePrefixes ?? p.Prefixes) || "all"])),
    policies.length > policiesShown && h("p.muted", `The first ${policiesShown} of ${number(policies.length)} policies are shown. Use the filter to find others.`),
  ];
}

/** matchesSite reports whether a site matches a name or a pattern, which has no special characters but . and *. */
const matchesSite = (pattern, site) => new RegExp(`^${pattern.replaceAll(".", "\\.").replaceAll("*", ".*")}$`).test(site);

/** selects reports whether a selector, such as shop-*+region=north, matches the site of an edge. */
const selects = (selector, edge) => selector.split("+").every((term) => (term.includes("=") ? labelsOf(edge).includes(term) : matchesSite(term, edge.Site)));

/** edgeSection renders into root. Its drawEdges updates it with {edges, edgesFailure, policies}, and showEdges scrolls to a site. */
export function edgeSection(root, { filter = "", via = "" }) {
  const [top, list] = [h("div.stack"), h("div.stack")];
  const label = "Filter by site, label, edge or state";
  const bar = h("div.bar", { hidden: true }, input({ type: "search", value: filter, placeholder: label, "aria-label": label, oninput: ({ target }) => choose(target.value, via) }));
  let [known, first] = [{}, 0];
  fill(root, top, bar, list);

  function choose(...chosen) {
    [filter, via, first] = [...chosen, 0];
    history.replaceState(null, "", link("sites", "", { filter, via }));
    draw();
  }

  function pager(total) {
    const turn = (text, by) => button(text, () => {
      first += by;
      draw();
    });
    return total > page && h("div.actions",
      h("span.muted", `${number(first + 1)} to ${number(Math.min(total, first + page))} of ${number(total)}`),
      first + page < total && turn("Next edges", page), first > 0 && turn("Previous edges", -page));
  }

  function draw() {
    const { edges = [], edgesFailure, policies = [] } = known;
    const has = (...texts) => texts.some((text) => text.toLowerCase().includes(filter.trim().toLowerCase()));
    const outdated = edges.filter((e) => e.Outdated).length;
    const member = edges.some((e) => e.member === via) && via; // A member without edges has no button to clear the choice.
    const matching = edges.filter((e) => (!member || e.member === member) && has(e.Site, e.Name, e.status, e.Outdated ? "outdated" : "", ...labelsOf(e)));
    const sites = sitesOf(matching);
    const applying = policies.filter((p) => has(p.Site) || (/[*=]/.test(p.Site) ? matching.some((e) => selects(p.Site, e)) : sites.includes(p.Site)));
    if (first >= matching.length) first = 0;
    bar.hidden = edges.length === 0 && policies.length <= policiesShown && !filter;
    render(top, edgesFailure && !state.cutOff && notice("warn", "The list of edges is unavailable.", edgesFailure.message), edges.length > 0 && [
      h("h2", "Edges ", h("small", `${plural(edges.length, "edge")} at ${plural(sitesOf(edges).length, "site")}`, outdated > 0 && `, ${number(outdated)} outdated`)),
      upstreams(edges, member, (chosen) => choose(filter, chosen)),
    ]);
    render(list,
      h("div.stack", edges.length > 0 && (matching.length ? edgeTable(matching.slice(first, first + page)) : empty("No edge matches the filter")), pager(matching.length)),
      applying.length > 0 && policyTable(applying));
  }

  function drawEdges(now) {
    known = now;
    draw();
  }

  function showEdges(site) {
    bar.firstChild.value = site;
    choose(site, "");
    bar.scrollIntoView();
  }

  return { drawEdges, showEdges };
}
