// Operator actions, with the same warnings as on the command line.

import { request } from "../kit/api.js";
import { dialog, typed } from "../kit/dialog.js";
import { h } from "../kit/dom.js";
import { review } from "../kit/effects.js";
import { moment, number } from "../kit/format.js";
import { notice, table, toast } from "../kit/parts.js";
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

function standing(m, plan) {
  if (!m.Reachable) return [m.Site, m.Name, "no"];
  const notes = [m.Name === plan.Seed && "seed", m.Name === plan.Source && "has the newest data", m.Unfit];
  return [m.Site, m.Name, "yes", number(m.Revision), moment(m.Certified, "never"), m.CutOff, notes.filter(Boolean).join(", ")];
}

export async function promote(site) {
  const target = "operator/promote-site";
  const plan = await dialog({
    title: `Promote ${site} to be the home site?`,
    content: [
      notice("warn", "Do this only if the home site is permanently lost.", "Make sure that it is not just cut off from you, and stop any nodes that still run there."),
      h("p", "Nothing changes yet. The plan shows which nodes are reachable, which node's data will be used, and which writes may be lost."),
      h("label", h("input", { type: "checkbox", name: "force" }), " Continue even if a minority of the home site's voters is reachable"),
    ],
    choices: [{
      label: "Show the plan",
      run: async ({ force, signal }) => ({ force, ...await (await request(target, { method: "POST", query: { site, force }, signal })).json() }),
    }],
  });
  if (!plan) return;
  await order({
    title: `Site ${site} will replace ${plan.HomeSite} as the home site`,
    wide: true,
    content: [
      table("Members", ["Site", "Node", "Reachable", "Revision", "Last known in sync", "Cut off for", "Note"], plan.Members.map((m) => standing(m, plan))),
      h("p", `Epoch ${plan.Epoch} begins. ${plan.Seed} becomes the only voter and continues with the data of ${plan.Source}: revision ${number(plan.Revision)}, plus any later entries in that node's log.`),
      notice("bad", "May be lost:", `every write that was acknowledged at ${plan.HomeSite} after `, moment(plan.Certified, "the cluster was created"),
        ". Afterwards, repeat any ACL revocations, lockouts and changes of site policies that were made since then."),
      plan.WidenedEdges?.length > 0 && notice("warn", "These edges get all keys unless you stop them first:", plan.WidenedEdges.join(", ")),
      plan.HomeReached.length > 0 && notice("warn", "These voters of the old home site are reachable, and will be overridden:", plan.HomeReached.join(", ")),
      h("p", "If the old home site is still running, it accepts writes until it first contacts the new one. Those writes are not merged, but you can save them with ", h("code", "holdfast rejoin"), "."),
      h("p", "A lock can get a second holder if the first is still running. To keep locks paused until you have stopped those holders, use ", h("code", "holdfast operator promote-site"), " instead."),
      typed(plan.Confirm),
    ],
    label: "Promote site", kind: "danger", method: "POST", target, query: { site, force: plan.force, confirm: plan.Confirm },
    done: notice("info", `${plan.Seed} is becoming the seed (the first voter) of the new home site.`, "Start the site's other nodes with --role voter --home to make them voters."),
  });
}
