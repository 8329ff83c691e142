// Operator actions, with the same warnings as on the command line.

import { request } from "../kit/api.js";
import { dialog, typed } from "../kit/dialog.js";
import { h } from "../kit/dom.js";
import { review } from "../kit/effects.js";
import { notice, toast } from "../kit/parts.js";
import { pulse } from "../kit/state.js";

function order({ label, kind, method, target, query, done, ...question }) {
  async function run({ signal }) {
    await request(target, { method, query: { ...query, allow: review(signal) }, signal });
    toast(done);
    pulse();
  }
  return dialog({ ...question, choices: [{ label, kind, risky: () => true, run }] });
}

export const handOver = ({ ID, Name }) => order({
  title: `Transfer leadership to ${Name}?`,
  content: h("p", "Requests wait during the transfer and do not fail."),
  label: "Transfer leadership", method: "POST", target: "operator/raft/transfer-leader", query: { id: ID }, done: `${Name} is now the leader`, writes: true,
});

export const pauseCopy = ({ Name }) => order({
  title: `Pause replication to ${Name}?`,
  content: h("p", "The node keeps serving stale reads from its replica, and rejects requests that need the leader. It stays paused after a restart."),
  label: "Pause", method: "PUT", target: "replica/pause", done: `Paused ${Name}`,
});

export const resumeCopy = ({ Name }) => order({
  title: `Resume replication to ${Name}?`,
  content: h("p", "The node catches up from the leader's log, or with a state transfer."),
  label: "Resume", method: "PUT", target: "replica/resume", done: `Resumed ${Name}`,
});

export const removeMember = ({ ID, Name }) => order({
  title: `Permanently remove ${Name} from the cluster?`,
  content: [
    notice("bad", "The node cannot rejoin with its current identity.", "If it is running, it shuts down. To add it again as a new member, start it with an empty data directory."),
    typed(Name),
  ],
  label: "Remove", kind: "danger", method: "DELETE", target: "operator/raft/peer", query: { id: ID }, done: `Removed ${Name}`, writes: true,
});
