// Detection of cluster problems. Each finding has a plain description and a suggested next step.

import { plural, span } from "../kit/format.js";

const certificateWarning = 7 * 86400e3;

const ofDisks = {
  full: ["bad", "is full", "Free some space or enlarge it; the node goes on without a restart."],
  failed: ["bad", "has failed", "The node starts again once the disk takes writes. If it stays ill, replace it and start the node empty."],
  stalled: ["bad", "hangs", "Look at the host's storage; /readyz of the node names the call that hangs."],
  slow: ["warn", "is slow", "Look for other load on it. Voters with better disks lead meanwhile."],
  unsteady: ["warn", "hung a moment ago", "If that repeats, look at the host's storage."],
};

export const isDown = (s) => ["unreachable", "failed", "stalled", "fenced"].includes(s.State);

function* ofMember({ Name, State, Disk, Lag, Degraded }) {
  if (ofDisks[Disk]) yield [ofDisks[Disk][0], `The disk of ${Name} ${ofDisks[Disk][1]}.`, ofDisks[Disk][2]];
  else if (State === "failed") yield ["bad", `${Name} has failed.`, "Its log and /readyz say why."];
  if (State === "unreachable") yield ["bad", `${Name} does not answer.`, "Start it or repair the way to it; it catches up by itself. If it is gone for good, remove it."];
  else if (Degraded) yield ["bad", `${Name} cannot write, or cannot read the current state.`, `Cause: ${Degraded}.`];
  if (State === "paused") yield ["warn", `${Name} is paused, and its copy grows older.`, "Resume it on its own page."];
  if (State === "fenced") yield ["bad", `${Name} is fenced: another site has become home.`, "Stop it and run holdfast rejoin."];
  if (Lag.Stalled) yield ["warn", `${Name} has come no further for ${span(Lag.Stalled * 1000)}.`, "The leader restarts its replication; see the leader's log."];
  else if (State === "catching-up") yield ["info", `${Name} is ${plural(Lag.Entries, "entry", "entries")} behind.`, Lag.ETA > 0 ? `It should be level in ${span(Lag.ETA * 1000)}.` : "If that grows, look at its link and its disk."];
}

function* ofOwnCopy(node, { Diverged, Damaged, Unguarded, Refused, TLS, FaultyLinks }) {
  for (const { From, To, Problem } of FaultyLinks ?? []) yield ["warn", `The link from ${From} to ${To} is faulty.`, `Cause: ${Problem}.`];
  if (Diverged) yield ["bad", `The copy of ${node} differs from the leader's.`, "It fetches a new one by itself. Check the host's memory and disk."];
  if (Damaged?.length) yield ["bad", `A part of the copy of ${node} is damaged.`, "It is repaired from another node. Check the disk."];
  if (Unguarded) yield ["bad", `The cluster has tokens, but ${node} lets everybody in.`, "Start it with --acl."];
  if (Refused) yield ["bad", `Another node refuses ${node}.`, Refused];
  if (TLS?.Problem) yield ["warn", `The certificate of ${node} is not renewed.`, TLS.Problem];
  else if (new Date(TLS?.Expires) - Date.now() < certificateWarning) yield ["warn", `The certificate of ${node} ends within a week.`, "See that it is renewed."];
}

// sourceOf describes the source and the timeline of a restorable range of revisions.
export const sourceOf = ({ Source, Name, Timeline }) => [Source, Source === "journal" && Name, Timeline && `timeline ${Timeline}`].filter(Boolean).join(" ");

export function* ofBackup({ Check, Losses = [] }) {
  for (const loss of Losses) {
    yield ["bad", `Revisions ${loss.First.Revision} to ${loss.Last.Revision} can no longer be restored from ${sourceOf(loss)}.`,
      "Find the cause and save a snapshot. Then run holdfast backup acknowledge."];
  }
  if (Check?.Problem) yield ["bad", "The backup has failed its trial restore.", `${Check.Problem}. Save a snapshot now, then look at the backup's files.`];
}

export function* ofJournals(journals) {
  for (const { Name, State, Problem, Lag } of journals) {
    if (State === "failing") yield ["bad", `The journal ${Name} is not being written.`, `${Problem}. It goes on by itself once that is repaired.`];
    if (State === "silent") yield ["bad", `The journal ${Name} does not report.`, "See that what writes it runs and reaches the cluster."];
    if (State === "behind") yield ["warn", `The journal ${Name} lacks ${plural(Lag, "revision")}.`, "If that grows, look at its link and its disk."];
  }
}

export function* ofJobs(jobs) {
  for (const { ID, Kind, State, Problem } of jobs) {
    if (State === "failed") yield ["bad", `The ${Kind} job ${ID} has failed.`, `${Problem}. Repair that and resume it, or remove it.`];
    if (State === "waiting") yield ["warn", `The ${Kind} job ${ID} waits.`, `${Problem}. It keeps trying.`];
  }
}

function* all({ sites, servers, self, copy, led, backup, journals, jobs }) {
  if (!led && !["paused", "fenced"].includes(self?.State)) {
    yield self?.Voter
      ? ["bad", "No leader is known here, so nothing can be written.", "Bring voters back, or repair the network between them: a majority is enough."]
      : ["bad", "This site reaches no leader, and cannot tell how the others do.", "Repair the link to the home site. Only if that is lost for good, make another site the home."];
  }
  const voters = servers.filter((s) => s.Voter);
  if (led && voters.some(isDown) && spareVotes(voters) <= 0) yield ["bad", "If one more voter fails, nothing can be written.", "Restart no voter until the others are back."];
  for (const site of sites) {
    if (site.Servers.every((s) => s.State === "unreachable")) yield ["bad", `Site ${site.Name} is cut off, or down.`, "Repair the link or start its nodes; they catch up by themselves."];
    else for (const server of site.Servers) yield* ofMember(server);
  }
  if (copy && self) yield* ofOwnCopy(self.Name, copy);
  yield* [...ofBackup(backup ?? {}), ...ofJournals(journals ?? []), ...ofJobs(jobs ?? [])];
  const versions = new Set(servers.map((s) => s.Version));
  if (versions.size > 1) yield ["info", `The nodes run different versions: ${[...versions].join(", ")}.`, "Finish the upgrade, one node at a time."];
}

/** spareVotes returns how many more voters can fail without loss of quorum. */
export const spareVotes = (voters) => voters.filter((s) => !isDown(s)).length - (voters.length >> 1) - 1;

/** findings returns the cluster's problems as [tone, description, next step], most severe first. */
export function findings(cluster) {
  const found = [...all(cluster)];
  return ["bad", "warn", "info"].flatMap((tone) => found.filter((finding) => finding[0] === tone));
}
