// The cluster view: current problems, a map of the sites, charts of the last hour, the members, and the edges.

import { handOver, pauseCopy, removeMember, resumeCopy } from "../actions/operate.js";
import { get } from "../kit/api.js";
import { fill, h, render, svg } from "../kit/dom.js";
import { moment, number, plural, size, span } from "../kit/format.js";
import { refreshHealth } from "../kit/health.js";
import { badge, button, heading, table } from "../kit/parts.js";
import { link } from "../kit/route.js";
import { mayRead, mayWrite, on, silentAfter, state } from "../kit/state.js";
import { charts } from "./charts.js";
import { verdict } from "./conditions.js";
import { edgeSection, surveyEdges } from "./edges.js";
import { map, stateOf, toneOf } from "./map.js";

const sampleSeconds = 10;
const healthEvery = 5000; // milliseconds
/** overWAN is the time between two refreshes at an edge, whose link may be slow or metered. */
const overWAN = 60_000;
/** perEdge is the time that each edge adds between two requests for the list of edges, or for the conditions. */
const perEdge = 15;
/** viaRemoteMember is the least time between two such requests if they make the leader ask a member over the WAN. */
const viaRemoteMember = 60_000;

/**
 * survey combines the list of sites with this node's own status. If the node has no recent report from a leader, the
 * state of all other members, including the last known leader, is unknown, unless the node's own link to one has failed.
 */
function survey(sites, copy) {
  const servers = sites.flatMap((site) => site.Servers);
  const self = state.edge ? { Name: state.node, State: copy?.Status } : servers.find((s) => s.Name === state.node);
  const led = servers.some((s) => s.Leader && s.Lag.Seconds >= 0);
  for (const s of servers) {
    s.age = s.Lag.Seconds >= 0 ? s.Lag.Seconds * 1000 : NaN;
    const silent = copy?.FaultyLinks?.some((link) => link.To === s.Name) && self?.State !== "paused";
    if (!led) Object.assign(s, s === self ? { age: state.staleness } : { State: silent ? "unreachable" : "unknown" });
  }
  return { sites, servers, self, led };
}

/**
 * recovery shows how to replace a lost home site. Only the CLI can, because the new voter needs the cluster secret. An
 * edge leaves it out, because it cannot be promoted, and has most likely lost only its own link.
 */
function recovery({ servers, self, led }) {
  if (led || state.edge || !state.cutOff || self?.State === "paused") return null;
  const promotes = servers.some((s) => s.Role === "learner");
  return h("section.card.recovery", h("h2", "If the home site is lost for good"),
    h("p", "Do not recover if the home site is only cut off, because it keeps taking writes. Otherwise, stop any voters that still run, load ",
      h("code", "admin.env"), promotes ? ", and promote a learner's site:" : ", and rebuild a voter from the backup, on its new host:"),
    h("pre", promotes ? "holdfast recover" : "holdfast recover --config FILE --from BACKUP"),
    h("p.muted", "The command shows what survives and what would be lost, and asks before it changes anything."));
}

/** keepsQuorum reports whether a majority of the voters would respond without a member. The leader rejects its removal otherwise. */
function keepsQuorum(servers, removed) {
  const voters = servers.filter((s) => s.Voter && s !== removed);
  return voters.filter((s) => !["unreachable", "failed"].includes(s.State)).length > voters.length / 2;
}

/** extent counts the nodes and the sites. An edge knows only the edges of its own site, so it leaves them out. */
function extent({ servers, sites, edges = [] }) {
  if (state.edge || edges.length === 0) return `${plural(servers.length, state.edge ? "member" : "node")} at ${plural(sites.length, "site")}`;
  const names = new Set([...sites.map((site) => site.Name), ...edges.map((e) => e.Site)]);
  return `${plural(servers.length, "member")} and ${plural(edges.length, "edge")} at ${plural(names.size, "site")}`;
}

/** chart plots a replica's staleness, scaled to its maximum, with gaps where it is unknown. */
function chart(times, ages) {
  const [width, height] = [120, 26];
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
    mayOperate && led && keepsQuorum(servers, s) && order("Remove", removeMember, s, "danger"));
  const isSilent = (s) => ["unreachable", "unknown"].includes(s.State); // Its last report may no longer be true.
  const behind = (s) => {
    const { Entries, Bytes, Seconds } = s.Lag;
    if (Entries) return `${plural(Entries, "entry", "entries")}, ${size(Bytes)}`;
    return Seconds >= 0 && !isSilent(s) ? "none" : "unknown";
  };
  // Members advertise only their plain HTTP address. A UI that was loaded over TLS must not link there, because the
  // user's token would be sent unencrypted.
  const address = (s) => (location.protocol === "http:" ? h("a.item", { href: `//${s.HTTP}/ui/${link("sites")}`, title: `Open the web UI of ${s.Name}` }, s.HTTP) : s.HTTP);
  const times = [...lag.Times, (lag.Times.at(-1) ?? 0) + sampleSeconds]; // the last sample is the current value
  const ages = ({ Name, age }) => [...(Object.hasOwn(lag.Staleness, Name) ? lag.Staleness[Name] : lag.Times.map(() => -1)), age >= 0 ? age : -1];
  return table("Members",
    ["Node", "State", ["Revision", "figure"], "Lag", !state.edge && `Staleness, last ${span(recorded(times) * 1000)}`, ["Disk", "tight"], ["Version", "aside"], ["Address", "aside"], (mayOperate || mayPause) && ["Actions", "figure"]],
    servers.map((s) => [
      h("strong", s.Name), badge(stateOf(s), toneOf(s)), s.Lineage ? number(s.Applied) : "unknown", behind(s),
      chart(times, ages(s)),
      isSilent(s) ? "unknown" : [s.Disk || "unknown", s.DiskFree && h("div", h("small", `${size(s.DiskFree)} free`))],
      [s.Version, h("div", h("small", `protocol ${s.Level}`))], address(s), orders(s),
    ]));
}

/** loadEdges returns {edges, edgesFailure, policies}. An edge asks only about its own site. */
async function loadEdges(signal) {
  const policies = await get("site-policies", {}, signal).catch(() => null) ?? [];
  try {
    const all = state.edge && state.cutOff ? null : await get("edges", { site: state.edge && state.site }, signal);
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
  const { drawEdges, showEdges } = edgeSection(below, query);

  function draw() {
    if (!known.sites) return;
    if (!top.isConnected) fill(root, top, below);
    const source = state.edge ? ["as of ", moment(known.time)] : `as reported by ${state.node}`;
    render(top,
      heading("Cluster", [`${extent(known)}, `, source],
        state.edge && button("Refresh", () => refreshAll(0))),
      h("div.stack", verdict(state.health)),
      map(known, showEdges),
      recovery(known),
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
    const copy = (state.edge || !known.led) && maySeeCopy ? get("replica/status", {}, signal).catch(() => null) : null;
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

  async function refreshAll(maxAge = healthEvery) {
    await Promise.all([refreshMembers(), refreshEdges(), refreshHealth(maxAge)]);
    draw();
    return overWAN;
  }

  async function refreshTraffic() {
    Object.assign(known, await get("agent/traffic", {}, signal).then((traffic) => ({ traffic, trafficFailure: null }), (trafficFailure) => ({ trafficFailure })));
    return known.traffic?.Samples.length && !known.trafficFailure ? sampleSeconds * 1000 : 0;
  }

  on("health", draw, signal);
  if (maySeeCopy) poll(refreshTraffic); // The node has these figures itself, even if it is an edge or is cut off.
  if (state.edge) return poll(refreshAll);
  poll(refreshMembers);
  // These requests are larger and may wait for other nodes, so they run less often and do not delay the map.
  poll(async () => {
    await refreshHealth(0);
    return Math.max(surveyWait(), healthEvery);
  }, () => known.servers?.filter((s) => toneOf(s) === "bad").map((s) => s.Name).join() ?? "");
  // The map must not call a site "in sync" below a condition that calls it unreachable.
  poll(refreshEdges, () => state.health?.Conditions?.filter((c) => /^(site|edge)_unreachable$/.test(c.Code)).map((c) => c.Subject).join() ?? "");
  poll(async () => {
    known.lag = await get("lag", {}, signal);
    return sampleSeconds * 1000;
  });
}
