// Operator actions, with the same warnings as on the command line.

import { request } from "../kit/api.js";
import { dialog, typed } from "../kit/dialog.js";
import { h } from "../kit/dom.js";
import { moment, number } from "../kit/format.js";
import { notice, table, toast } from "../kit/parts.js";
import { pulse } from "../kit/state.js";

function order({ label, kind, method, target, query, done, ...question }) {
  async function run({ signal }) {
    await request(target, { method, query, signal });
    toast(done);
    pulse();
  }
  return dialog({ ...question, choices: [{ label, kind, run }] });
}

export const handOver = ({ ID, Name }) => order({
  title: `Hand leadership to ${Name}?`,
  content: h("p", "Requests wait meanwhile and do not fail."),
  label: "Hand over", method: "POST", target: "operator/raft/transfer-leader", query: { id: ID }, done: `${Name} leads now`, writes: true,
});

export const pauseCopy = ({ Name }) => order({
  title: `Stop the syncing of ${Name}?`,
  content: h("p", "It goes on serving reads of what it has, which grow older, also after a restart, and refuses at once what needs the leader."),
  label: "Pause", method: "PUT", target: "replica/pause", done: `Paused ${Name}`,
});

export const resumeCopy = ({ Name }) => order({
  title: `Start the syncing of ${Name} again?`,
  content: h("p", "It takes what it missed from the log, or as a copy."),
  label: "Resume", method: "PUT", target: "replica/resume", done: `Resumed ${Name}`,
});

export const removeMember = ({ ID, Name }) => order({
  title: `Take ${Name} out of the cluster for good?`,
  content: [
    notice("bad", "It cannot come back under its old identity.", "If it runs it learns of it and ends. Started with an empty data directory it is a new member."),
    typed(Name),
  ],
  label: "Remove", kind: "danger", method: "DELETE", target: "operator/raft/peer", query: { id: ID }, done: `Removed ${Name}`, writes: true,
});

function standing(m, plan) {
  if (!m.Reachable) return [m.Site, m.Name, "no"];
  const notes = [m.Name === plan.Seed && "the seed", m.Name === plan.Source && "its data goes furthest", m.Unfit];
  return [m.Site, m.Name, "yes", number(m.Revision), moment(m.Certified, "never"), m.CutOff, notes.filter(Boolean).join(", ")];
}

export async function promote(site) {
  const target = "operator/promote-site";
  const plan = await dialog({
    title: `Make ${site} the home site?`,
    content: [
      notice("warn", "Only when the home site is lost for good.", "Be sure that it is not just cut off from you, and stop what may still run there."),
      h("p", "First you see the plan: who can be reached, whose data it is, and what may be lost."),
      h("label", h("input", { type: "checkbox", name: "force" }), " Go on though some voters of the home site are reached, as long as they are no majority"),
    ],
    choices: [{
      label: "Show the plan",
      run: async ({ force, signal }) => ({ force, ...await (await request(target, { method: "POST", query: { site, force }, signal })).json() }),
    }],
  });
  if (!plan) return;
  await order({
    title: `Site ${site} becomes home in place of site ${plan.HomeSite}`,
    wide: true,
    content: [
      table("Members", ["Site", "Node", "Answers", "Revision", "Known fresh at", "Cut off for", "Note"], plan.Members.map((m) => standing(m, plan))),
      h("p", `Epoch ${plan.Epoch} begins. ${plan.Seed} becomes the only voter and goes on with what ${plan.Source} holds: revision ${number(plan.Revision)} and what is in its log behind that.`),
      notice("bad", "May be lost:", `every write that was acknowledged at ${plan.HomeSite} after `, moment(plan.Certified, "it began"), "."),
      plan.HomeReached.length > 0 && notice("warn", "Voters of the old home that can be reached, and are overridden:", plan.HomeReached.join(", ")),
      h("p", "If the old home still runs somewhere it goes on until its first contact with the new one. What it writes until then is not lost, but set aside: see ", h("code", "holdfast rejoin"), "."),
      typed(plan.Confirm),
    ],
    label: "Make it home", kind: "danger", method: "POST", target, query: { site, force: plan.force, confirm: plan.Confirm },
    done: notice("info", `${plan.Seed} is becoming the seed of the new home.`, "Start the site's other nodes with --role voter --home to make them voters."),
  });
}
