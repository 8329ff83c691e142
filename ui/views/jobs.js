// The cluster's background work: the continuous backup, journals, and jobs between clusters.

import { jobActions, showJob, startJob } from "../actions/jobs.js";
import { loadStyles, recordTable } from "../kit/admin.js";
import { get } from "../kit/api.js";
import { fill, h, render } from "../kit/dom.js";
import { moment, name, number, plural, size, span } from "../kit/format.js";
import { badge, button, empty, facts, heading, table } from "../kit/parts.js";
import { mayRead, mayWrite, state } from "../kit/state.js";
import { showConditions } from "./conditions.js";

const tones = { level: "good", done: "good", following: "good", running: "info", switching: "info", behind: "warn", waiting: "warn", silent: "bad", failing: "bad", failed: "bad" };

const stateOf = ({ State }) => badge(State === "level" ? "in sync" : State, tones[State]);

const startedBy = (what, command) => empty(what, "To set one up, see ", h("code", command), ".");

/** sourceOf describes the source and the timeline of a restorable range of revisions. */
export const sourceOf = ({ Source, Name, Timeline }) => [Source, Source === "journal" && Name, Timeline && `timeline ${Timeline}`].filter(Boolean).join(" ");

/** coverage renders the restorable intervals as a table. */
export function coverage(intervals = []) {
  return intervals.length > 0 && table("Restorable", ["Restorable from", "Since", "Until", ["Revisions", "figure"]],
    intervals.map((i) => [h("strong", sourceOf(i)), moment(i.First.Time), moment(i.Until), `${number(i.First.Revision)} to ${number(i.Last.Revision)}`]));
}

const backup = (status) => h("div.stack", settings(status), coverage(status.Coverage));

/** settings renders the settings and the state of the backup. */
export function settings({ Settings, Node, Site, Journal, Check }) {
  if (!Settings) return startedBy("No backup is configured", "holdfast backup --help");
  return h("div.card", h("div.strip", name(Settings.To), Journal && stateOf(Journal)), facts({
    "Written by": Node ? `${Node} at ${Site}` : "no node",
    Retention: Settings.Keep,
    "Base snapshot interval": Settings.BaseEvery,
    Encrypted: Check?.UnencryptedUntil ? "yes, except for older files" : Settings.Recipients ? "yes" : "no",
    "Last trial restore": Check ? [moment(Check.Time), " ", Check.Problem ? badge("failed", "bad") : badge(Check.Restored ? "restored" : "checksums only", "good")] : "none yet",
  }));
}

function journals(all) {
  if (all.length === 0) return startedBy("No journals", "holdfast backup journal --help");
  const lacks = ({ Lag }) => (Lag < 0 ? "unknown" : Lag ? plural(Lag, "revision") : "none");
  return table("Journals", ["Name", "State", ["Location", "aside"], "Oldest point in time", "Lag", ["Revision", "figure"], ["Size", "figure"]],
    all.map((j) => [h("strong", j.Name), stateOf(j), j.Location, moment(j.Oldest), lacks(j), number(j.Durable.Revision), size(j.Bytes)]));
}

function jobs(all, writable) {
  if (all.length === 0) return startedBy("No jobs", "holdfast copy mirror --help");
  const end = ({ Addresses, Prefix }) => h("div", h("span.muted", `${Addresses?.join(",") ?? "this cluster"}/`), name(Prefix));
  const keys = (counts) => Object.entries(counts).filter(([what, n]) => n && !what.endsWith("Bytes")).map(([what, n]) => `${number(n)} ${what.toLowerCase()}`).join(", ");
  return recordTable("Jobs", ["Name", "Kind", "State", "From", "To", "Keys", ["Actions", "figure"]], all.map((j) => [
    h("strong", j.ID), j.Kind, [stateOf(j), j.Lag?.Seconds > 0 && ` ${span(j.Lag.Seconds * 1000)} behind`], end(j.From), j.To.map(end), keys(j.Counts),
    h("div.actions", button("Details", () => showJob(j), { "aria-label": `Details of ${j.ID}` }), writable && jobActions(j)),
  ]));
}

const sections = [["Backups", "backup", backup], ["Journals", "journals", journals], ["Transfers and mirrors", "jobs", jobs]];

export default async function showJobs({ root, signal, live }) {
  fill(root, heading("Jobs"));
  if (state.edge) return root.append(empty("An edge has no information about jobs", "To see backups, journals, transfers and mirrors, open the web UI of a voter or a learner."));
  if (!await mayRead("operator")) return root.append(empty("Your token has no permission to view jobs", "It needs ", h("code", 'operator = "read"'), "."));
  const [[writable]] = await Promise.all([mayWrite(["operator"]), loadStyles()]);
  fill(root, heading("Jobs", "", writable && button("Start a job…", startJob, { kind: "primary", key: "n" })));
  showConditions({ root, live }, /(backup|coverage|journal|job|mirror)_|writes_unrecovered/);
  sections.forEach(([title, target, show]) => {
    const place = h("div", h("p.muted", "Loading from the leader…"));
    root.append(h("h2", title), place);
    live("pulse", async () => {
      try {
        if (state.cutOff) throw new Error("This information comes from the leader, which this node cannot reach.");
        render(place, show(await get(target, {}, signal), writable));
      } catch (error) {
        render(place, empty("Unavailable", error.message));
      }
    });
  });
}
