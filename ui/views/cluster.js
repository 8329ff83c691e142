// The cluster view: current problems, a map of the sites, charts of the last hour, the members, and the edges.

import { handOver, pauseCopy, promote, removeMember, resumeCopy } from "../actions/operate.js";
import { get } from "../kit/api.js";
import { fill, h, render, svg } from "../kit/dom.js";
import { moment, number, plural, size, span } from "../kit/format.js";
import { badge, button, heading, icon, table } from "../kit/parts.js";
import { link } from "../kit/route.js";
import { mayRead, mayWrite, silentAfter, state } from "../kit/state.js";
import { charts } from "./charts.js";
import { loadHealth, verdict } from "./conditions.js";
import { edgeSection, siteLabels, surveyEdges } from "./edges.js";

const sampleSeconds = 10;
const healthEvery = 5000; // milliseconds
/** overWAN is the time between two refreshes at an edge, whose link may be slow or metered. */
const overWAN = 60_000;
/** perEdge is the time that each edge adds between two requests for the list of edges, or for the conditions. */
const perEdge = 15;
/** viaRemoteMember is the least time between two such requests if they make the leader ask a member over the WAN. */
const viaRemoteMember = 60_000;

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
function stateOf(s) {
  if (!hasCaughtUp(s)) return s.State;
  if (s.Degraded) return "degraded";
  if (s.Problem || ["full", "stalled", "failed"].includes(s.Disk)) return "faulty";
  return isCurrent(s) ? "in sync" : "stale";
}

function toneOf(s) {
  if (s.State === "unknown") return "";
  if (["unreachable", "failed", "stalled", "fenced", "diverged"].includes(s.State)) return "bad";
  return stateOf(s) === "in sync" ? "good" : "warn";
}

const summaryOf = (s) => (["in sync", "unknown"].includes(stateOf(s)) ? stateOf(s) : `${stateOf(s)}, ${ageOf(s)}`);

function ageOf(s) {
  if (!(s.age >= 0)) return "staleness unknown";
  return s.age < 1000 ? "under 1 s behind" : `up to ${span(s.age)} behind`;
}

/**
 * survey combines the list of sites with this node's own status. If the node has no recent report from a leader, the
 * state of all other members, including the last known leader, is unknown.
 */
function survey(sites, copy) {
  const servers = sites.flatMap((site) => site.Servers);
  const self = state.edge ? { Name: state.node, State: copy?.Status } : servers.find((s) => s.Name === state.node);
  const led = servers.some((s) => s.Leader && s.Lag.Seconds >= 0);
  for (const s of servers) {
    s.age = s.Lag.Seconds >= 0 ? s.Lag.Seconds * 1000 : NaN;
    if (!led) Object.assign(s, s === self ? { age: state.staleness } : { State: "unknown" });
  }
  return { sites, servers, self, led };
}

/** lineTo returns the tone and label for the link between the home site and another site. */
function lineTo({ Servers }, { led, self }) {
  if (Servers.every((s) => s.State === "paused")) return ["warn", "paused"];
  if (Servers.every((s) => s.State === "unknown")) return ["", "unknown"];
  if (!led) return self?.State === "paused" ? ["warn", "paused"] : ["bad", "cut off"];
  if (Servers.every((s) => s.State === "unreachable")) return ["bad", "cut off"];
  return Servers.some(isCurrent) ? ["good", "in sync"] : ["warn", "behind"];
}

function map(cluster, mayOperate) {
  const [home, ...far] = cluster.sites.toSorted((a, b) => Boolean(b.Home) - Boolean(a.Home));
  const member = (s) => h(`li.member.${toneOf(s)}`, { "data-state": s.State },
    h("span.disc", icon(s.State === "leader" ? "leader" : "node")),
    h("div", h("strong", s.Name), " ", h("span.muted", roleOf(s)), h("small", summaryOf(s))));
  const place = (site, [tone, label]) => h("section.card.site",
    h("h2", site.Name, badge(label, tone), site.Name === state.site && h("small", "you are here"),
      mayOperate && !cluster.led && cluster.self?.State !== "paused" && !site.Home && button("Promote…", () => promote(site.Name), { kind: "danger.far", "aria-label": `Promote ${site.Name}` })),
    siteLabels(site), h("ul", site.Servers.map(member)));
  const line = (site, i) => {
    const y = (100 * (i + 0.5)) / far.length;
    return svg(`path.${lineTo(site, cluster)[0]}`, { d: `M0 50C55 50 45 ${y} 100 ${y}` });
  };
  return home && h("div.map", place(home, ["info", "home site"]), far.length > 0 && [
    h("div.lines", svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" }, far.map(line))),
    h("div.far-sites", far.map((site) => place(site, lineTo(site, cluster)))),
  ]);
}

/** chart plots a replica's staleness, scaled to its maximum, with gaps where it is unknown. */
function chart(times, ages) {
  const [width, height] = [180, 26];
  const worst = Math.max(-1, ...ages);
  if (worst < 0) return h("span.muted", "no data");
  const x = (time) => ((width * (time - times[0] + sampleSeconds)) / recorded(times)).toFixed(1);
  const y = (age) => (height - 1 - ((height - 2) * age) / Math.max(worst, silentAfter)).toFixed(1);
  const runs = [];
  ages.forEach((age, i) => {
    if (age < 0) return;
    if (!(ages[i - 1] >= 0)) runs.push({ left: x(times[i] - sampleSeconds), top: y(age), points: "" });
    runs.at(-1).points += `L${x(times[i])} ${y(age)}`;
  });
  return h("div.trend",
    svg(`svg.chart.${worst > silentAfter ? "warn" : "info"}`, { width, height, "aria-hidden": "true" }, runs.map(({ left, top, points }) =>
      [svg("path.area", { d: `M${left} ${height}V${top}${points}V${height}z` }), svg("path", { d: `M${left} ${top}${points}` })])),
    h("small", `at most ${span(worst)}`));
}

/**
 * recorded returns the number of seconds that the samples cover. This is an hour, unless the node started more
 * recently.
 */
const recorded = (times) => times.at(-1) - times[0] + sampleSeconds;

function members({ servers, self, led, lag }, mayOperate, mayPause) {
  const order = (label, action, s, kind) => button(`${label}…`, () => action(s), { kind, "aria-label": `${label} ${s.Name}` });
  const orders = (s) => h("div.actions",
    mayOperate && led && s.State === "voter" && order("Make leader", handOver, s),
    mayPause && s === self && s.Role === "learner" && !s.Voter && (s.State === "paused" ? order("Resume", resumeCopy, s) : order("Pause", pauseCopy, s)),
    mayOperate && led && order("Remove", removeMember, s, "danger"));
  const behind = ({ Entries, Bytes, Seconds }) => (Entries ? `${plural(Entries, "entry", "entries")}, ${size(Bytes)}` : Seconds >= 0 ? "none" : "unknown");
  // Members advertise only their plain HTTP address. A UI that was loaded over TLS must not link there, because the
  // user's token would be sent unencrypted.
  const address = (s) => (location.protocol === "http:" ? h("a.item", { href: `//${s.HTTP}/ui/${link("sites")}`, title: `Open the web UI of ${s.Name}` }, s.HTTP) : s.HTTP);
  const times = [...lag.Times, (lag.Times.at(-1) ?? 0) + sampleSeconds]; // the last sample is the current value
  const ages = ({ Name, age }) => [...(Object.hasOwn(lag.Staleness, Name) ? lag.Staleness[Name] : lag.Times.map(() => -1)), age >= 0 ? age : -1];
  return table("Members",
    ["Node", "State", ["Revision", "figure"], "Lag", !state.edge && `Staleness, last ${span(recorded(times) * 1000)}`, ["Disk", "tight"], ["Address", "aside"], (mayOperate || mayPause) && ["Actions", "figure"]],
    servers.map((s) => [
      h("strong", { title: `Version ${s.Version}, protocol ${s.Level}` }, s.Name), badge(stateOf(s), toneOf(s)), s.Lineage ? number(s.Applied) : "unknown", behind(s.Lag),
      chart(times, ages(s)),
      [s.Disk || "unknown", s.DiskFree && h("span.muted", ` · ${size(s.DiskFree)} free`)], address(s), orders(s),
    ]));
}

/** loadEdges returns {edges, edgesFailure, policies}. An edge asks only about its own site. */
async function loadEdges(signal) {
  const optional = (error) => (error.status === 404 ? null : Promise.reject(error)); // The node is too old to have the route.
  const policies = await get("site-policies", {}, signal).catch(() => null) ?? [];
  try {
    const all = state.edge && state.cutOff ? null : await get("edges", { site: state.edge && state.site }, signal).catch(optional);
    return { policies, edgesFailure: null, edges: all ? surveyEdges(all) : [] };
  } catch (error) {
    return { policies, edgesFailure: error, edges: [] };
  }
}

export default async function showCluster({ root, query, signal, live }) {
  const [maySeeCopy, [mayOperate, mayPause]] = await Promise.all([
    mayRead("agent", state.node), state.edge ? [] : mayWrite(["operator"], ["agent", state.node]),
  ]);
  const known = { lag: { Times: [], Staleness: {} } };
  const [top, below] = [h("div.stack.spaced"), h("div.stack")];
  const drawEdges = edgeSection(below, query);

  function draw() {
    if (!known.sites) return;
    if (!top.isConnected) fill(root, top, below);
    const source = state.edge ? ["as of ", moment(known.time)] : `as reported by ${state.node}`;
    render(top,
      heading("Cluster", [`${plural(known.servers.length, known.edges?.length || state.edge ? "member" : "node")} at ${plural(known.sites.length, "site")}, `, source],
        state.edge && button("Refresh", refreshAll)),
      h("div.stack", verdict(known.health)),
      map(known, mayOperate),
      charts(known, maySeeCopy),
      members(known, mayOperate, mayPause));
  }

  /**
   * poll calls refresh after a status poll, unless the number of milliseconds that its last call returned has not passed
   * yet. A change of the node's connection, or of the result of watched, ends that wait.
   */
  function poll(refresh, watched = () => "") {
    let [due, seen] = [0, ""];
    live("pulse", async () => {
      const connection = `${state.cutOff} ${state.edge?.path} ${watched()}`;
      if (Date.now() < due && connection === seen) return;
      [due, seen] = [await refresh() + Date.now(), connection];
      draw();
    });
  }

  async function refreshMembers() {
    const copy = state.edge && maySeeCopy ? get("replica/status", {}, signal).catch(() => null) : null;
    Object.assign(known, survey(...await Promise.all([get("sites", {}, signal), copy])), { time: Date.now() });
    return 0;
  }

  async function refreshEdges() {
    Object.assign(known, await loadEdges(signal));
    drawEdges(known);
    return known.edges.length ? surveyWait() : sampleSeconds * 1000;
  }

  /** surveyWait returns the time between two requests that make the leader collect the state of all edges. */
  function surveyWait() {
    const { edges = [], sites = [] } = known;
    const remote = new Set(sites.filter((site) => !site.Home).flatMap((site) => site.Servers.map((s) => s.Name)));
    return edges.some((e) => remote.has(e.member)) ? viaRemoteMember : Math.min(edges.length * perEdge, 60_000);
  }

  async function refreshHealth() {
    known.health = await loadHealth(signal);
    return known.health.error ? 0 : Math.max(surveyWait(), healthEvery);
  }

  async function refreshAll() {
    await Promise.all([refreshMembers(), refreshEdges(), refreshHealth()]);
    draw();
    return overWAN;
  }

  async function refreshTraffic() {
    Object.assign(known, await get("agent/traffic", {}, signal).then((traffic) => ({ traffic, trafficFailure: null }), (trafficFailure) => ({ trafficFailure })));
    return known.traffic?.Samples.length && !known.trafficFailure ? sampleSeconds * 1000 : 0;
  }

  if (maySeeCopy) poll(refreshTraffic); // The node has these figures itself, even if it is an edge or is cut off.
  if (state.edge) return poll(refreshAll);
  poll(refreshMembers);
  // These requests are larger and may wait for other nodes, so they run less often and do not delay the map.
  poll(refreshHealth, () => known.servers?.map((s) => toneOf(s) === "bad"));
  poll(refreshEdges);
  poll(async () => {
    known.lag = await get("lag", {}, signal);
    return sampleSeconds * 1000;
  });
}
