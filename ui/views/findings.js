// Detection of cluster problems. Each finding has a plain description and a suggested next step.

import { plural, span } from "../kit/format.js";
import { ofEdges } from "./edges.js";

const certificateWarning = 7 * 86400e3;

const ofDisks = {
  full: ["bad", "is full", "Free some space or enlarge the disk. The node recovers without a restart."],
  failed: ["bad", "has failed", "The node recovers when the disk accepts writes again. Otherwise, replace the disk and start the node with an empty data directory."],
  stalled: ["bad", "is stalled", "Check the host's storage. The node's /readyz endpoint shows which operation is stalled."],
  slow: ["warn", "is slow", "Check for other load on the disk. Until it recovers, voters with faster disks are preferred as leader."],
  unsteady: ["warn", "stalled recently", "If this happens again, check the host's storage."],
};

export const isDown = (s) => ["unreachable", "failed", "stalled", "fenced"].includes(s.State);

function* ofMember({ Name, State, Disk, Lag, Degraded }) {
  if (ofDisks[Disk]) yield [ofDisks[Disk][0], `The disk of ${Name} ${ofDisks[Disk][1]}.`, ofDisks[Disk][2]];
  else if (State === "failed") yield ["bad", `${Name} has failed.`, "See its log and its /readyz endpoint for the cause."];
  if (State === "unreachable") yield ["bad", `${Name} is unreachable.`, "Start the node or repair its network link, and it catches up automatically. If it is permanently lost, remove it."];
  else if (Degraded) yield ["bad", `${Name} is degraded: it cannot serve writes or consistent reads.`, `Cause: ${Degraded}.`];
  if (State === "paused") yield ["warn", `${Name} is paused, so its replica is falling behind.`, "Resume it in that node's own web UI."];
  if (State === "fenced") yield ["bad", `${Name} is fenced: another site was promoted to be the home site.`, "Stop it and run holdfast rejoin."];
  if (Lag.Stalled) yield ["warn", `${Name} has made no replication progress for ${span(Lag.Stalled * 1000)}.`, "The leader restarts replication automatically. See the leader's log for details."];
  else if (State === "catching-up") yield ["info", `${Name} is ${plural(Lag.Entries, "entry", "entries")} behind.`, Lag.ETA > 0 ? `It should catch up in ${span(Lag.ETA * 1000)}.` : "If the lag grows, check its network link and its disk."];
}

function* ofOwnCopy(node, { Edge, Status, Diverged, Damaged, Unguarded, Refused, TLS, FaultyLinks }) {
  if (Edge && Status === "paused") yield ["warn", `${node} is paused, so its replica is falling behind.`, "Run holdfast replica resume at this edge."];
  for (const { From, To, Problem } of FaultyLinks ?? []) yield ["warn", `The link from ${From} to ${To} is faulty.`, `Cause: ${Problem}.`];
  if (Diverged) yield ["bad", `The replica on ${node} has diverged from the leader's.`, "The node replaces it automatically with a state transfer. Check the host's memory and disk."];
  if (Damaged?.length) yield ["bad", `Part of the replica on ${node} is corrupt.`, "It is repaired automatically from another node. Check the disk."];
  if (Unguarded) yield ["bad", `The cluster uses ACLs, but ${node} does not enforce them.`, "Restart the node with --acl."];
  if (Refused) yield ["bad", `Another node rejects connections from ${node}.`, Refused];
  if (TLS?.Problem) yield ["warn", `The certificate of ${node} could not be renewed.`, TLS.Problem];
  else if (new Date(TLS?.Expires) - Date.now() < certificateWarning) yield ["warn", `The certificate of ${node} expires within a week.`, "Renew it before it expires."];
}

// sourceOf describes the source and the timeline of a restorable range of revisions.
export const sourceOf = ({ Source, Name, Timeline }) => [Source, Source === "journal" && Name, Timeline && `timeline ${Timeline}`].filter(Boolean).join(" ");

export function* ofBackup({ Check, Losses = [] }) {
  for (const loss of Losses) {
    yield ["bad", `Revisions ${loss.First.Revision} to ${loss.Last.Revision} can no longer be restored from ${sourceOf(loss)}.`,
      "Find the cause and save a snapshot. Then run holdfast backup acknowledge."];
  }
  if (Check?.Problem) yield ["bad", "The backup has failed its trial restore.", `${Check.Problem}. Save a snapshot now, then check the backup's files.`];
}

export function* ofJournals(journals) {
  for (const { Name, State, Problem, Lag } of journals) {
    if (State === "failing") yield ["bad", `The journal ${Name} is failing.`, `${Problem}. The writer keeps trying.`];
    if (State === "silent") yield ["bad", `The journal ${Name} has stopped reporting its status.`, "Check that the process that writes it is running and can reach the cluster."];
    if (State === "behind") yield ["warn", `The journal ${Name} is ${plural(Lag, "revision")} behind.`, "If the lag grows, check its network link and its disk."];
  }
}

export function* ofJobs(jobs) {
  for (const { ID, Kind, State, Problem } of jobs) {
    if (State === "failed") yield ["bad", `The ${Kind} job ${ID} has failed.`, `${Problem}. Fix the problem and resume the job, or remove the job.`];
    if (State === "waiting") yield ["warn", `The ${Kind} job ${ID} is waiting.`, `${Problem}. The job retries automatically.`];
  }
}

function* all({ sites, servers, self, copy, led, backup, journals, jobs, edges, edgesFailure }) {
  if (!led && !["paused", "fenced"].includes(self?.State)) {
    yield self?.Voter
      ? ["bad", "This node knows of no leader, so writes fail.", "Restart the failed voters, or repair the network between them. A leader needs a majority of the voters."]
      : ["bad", "This site cannot reach a leader, so the state of the other sites is unknown.", "Check the link to the home site, and its voters. Promote another site only if the home site is permanently lost."];
  }
  const voters = servers.filter((s) => s.Voter);
  if (led && voters.some(isDown) && spareVotes(voters) <= 0) yield ["bad", "If one more voter fails, the cluster loses its quorum and writes fail.", "Do not restart any voter until the others are back."];
  for (const site of sites) {
    if (site.Servers.every((s) => s.State === "unreachable")) yield ["bad", `Site ${site.Name} is cut off or down.`, "Repair the link or start its nodes. They catch up automatically."];
    else for (const server of site.Servers) yield* ofMember(server);
  }
  if (copy && self) yield* ofOwnCopy(self.Name, copy);
  if (led && edgesFailure) yield ["warn", "The state of the edges is unknown.", `Cause: ${edgesFailure.message}`];
  if (led) yield* ofEdges(edges ?? []);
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
