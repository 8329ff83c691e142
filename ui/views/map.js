// The map of the sites in the cluster view, and the words for the state of a member.

import { h, svg } from "../kit/dom.js";
import { number, plural, span } from "../kit/format.js";
import { badge, button, icon } from "../kit/parts.js";
import { silentAfter, state } from "../kit/state.js";
import { edgeCounts, siteLabels, siteStatus } from "./edges.js";

/** sitesShown is the most sites with only edges that get a card each. Any more get a card for each status. */
const sitesShown = 3;

/** roleOf returns a member's role in the words of "holdfast nodes". */
function roleOf(s) {
  if (s.State === "leader") return `${s.Role} (leader)`;
  if (s.Voter === (s.Role === "voter")) return s.Role;
  return `${s.Role} (${s.Voter ? "voting" : "not voting"})`;
}

/** hasCaughtUp relies on the API, which reports the role as the state of a member that has caught up. */
const hasCaughtUp = (s) => ["leader", "voter", "spare", "learner"].includes(s.State);
const isCurrent = (s) => hasCaughtUp(s) && s.age <= silentAfter;

/** stateOf returns a member's state in the words of "holdfast nodes". */
export function stateOf(s) {
  if (!hasCaughtUp(s)) return s.State;
  if (s.Degraded) return "degraded";
  if (s.Problem || ["full", "stalled", "failed"].includes(s.Disk)) return "faulty";
  return isCurrent(s) ? "in sync" : "stale";
}

export function toneOf(s) {
  if (s.State === "unknown") return "";
  if (["unreachable", "failed", "stalled", "fenced", "diverged"].includes(s.State)) return "bad";
  return stateOf(s) === "in sync" ? "good" : "warn";
}

const summaryOf = (s) => (["in sync", "unknown"].includes(stateOf(s)) ? stateOf(s) : `${stateOf(s)}, ${ageOf(s)}`);

function ageOf(s) {
  if (!(s.age >= 0)) return "staleness unknown";
  return s.age < 1000 ? "under 1 s behind" : `up to ${span(s.age)} behind`;
}

/** lineTo returns the tone and label for the link between the home site and another site. */
function lineTo({ Servers }, { led, self }) {
  if (Servers.every((s) => s.State === "paused")) return ["warn", "paused"];
  if (Servers.every((s) => s.State === "unknown")) return ["", "unknown"];
  if (!led) return self?.State === "paused" ? ["warn", "paused"] : ["bad", "cut off"];
  if (Servers.every((s) => s.State === "unreachable")) return ["bad", "cut off"];
  return Servers.some(isCurrent) ? ["good", "in sync"] : ["warn", "behind"];
}

const member = (s) => h(`li.member.${toneOf(s)}`, { "data-state": s.State },
  h("span.disc", icon(s.State === "leader" ? "leader" : "node")),
  h("div", h("strong", s.Name), " ", h("span.muted", roleOf(s)), h("small", summaryOf(s))));

/** card renders a place on the map, which is one site or a group of sites. */
const card = ({ title, line: [tone, label], content }) => h("section.card.site", { "aria-label": title },
  h("h2", title, badge(label, tone), title === state.site && h("small", "you are here")), content);

const edgeSummary = (edges) => h("p.edges", h("span.muted", plural(edges.length, "edge")), edgeCounts(edges));

/** edgePlaces returns the places of the sites that have only edges. sites holds [name, edges] for each, the worst first. */
function edgePlaces(sites, showEdges) {
  if (sites.length <= sitesShown) return sites.map(([title, edges]) => ({ title, line: siteStatus(edges), content: [siteLabels(edges[0]), edgeSummary(edges)] }));
  const opener = ([site]) => button(site, () => showEdges(site), { "aria-label": `Show the edges of ${site}` });
  return [...Map.groupBy(sites, ([, edges]) => siteStatus(edges)[1]).values()].map((group) => {
    const line = siteStatus(group[0][1]);
    const names = h("p.edges", group.slice(0, sitesShown).map(opener), group.length > sitesShown && h("span.muted", `and ${number(group.length - sitesShown)} more`));
    return { title: plural(group.length, "site"), line, content: line[0] === "good" ? edgeSummary(group.flatMap(([, edges]) => edges)) : names };
  });
}

/** map renders the home site and its links to the other sites. showEdges leads to the list of one site's edges. */
export function map(cluster, showEdges) {
  const edgesAt = Map.groupBy(cluster.edges ?? [], (e) => e.Site);
  const [home, ...far] = cluster.sites.toSorted((a, b) => Boolean(b.Home) - Boolean(a.Home)).map((site, i) => ({
    title: site.Name,
    line: i === 0 ? ["info", "home site"] : lineTo(site, cluster),
    content: [siteLabels(site), h("ul", site.Servers.map(member)), edgesAt.has(site.Name) && edgeSummary(edgesAt.get(site.Name))],
  }));
  cluster.sites.forEach((site) => edgesAt.delete(site.Name));
  far.push(...edgePlaces([...edgesAt], showEdges));
  // An edge that is cut off has no list of edges, and shows only itself.
  if (state.edge && ![home, ...far].some((place) => place?.title === state.site)) {
    const line = cluster.self.State === "paused" ? ["warn", "paused"] : state.cutOff ? ["bad", "cut off"] : ["", "unknown"];
    far.push({ title: state.site, line, content: h("p.edges", h("strong", state.node), h("span.muted", "edge")) });
  }
  const path = ({ line: [tone] }, i) => {
    const y = (100 * (i + 0.5)) / far.length;
    return svg(`path.${tone}`, { d: `M0 50C55 50 45 ${y} 100 ${y}` });
  };
  return home && h("div.map", card(home), far.length > 0 && [
    h("div.lines", svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" }, far.map(path))),
    h("div.far-sites", far.map(card)),
  ]);
}
