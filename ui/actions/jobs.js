// Inspecting, starting, pausing, resuming and ending the jobs that copy or compare keys between clusters.

import { rowButton } from "../kit/admin.js";
import { get, request } from "../kit/api.js";
import { dialog, typed } from "../kit/dialog.js";
import { fill, h, pause } from "../kit/dom.js";
import { dryRun, foresee, review } from "../kit/effects.js";
import { areaField, choiceField, flagField, folded, linesField, readAll, sideBySide, sizeField, textField, wordsField } from "../kit/fields.js";
import { moment, name, number, plural, size } from "../kit/format.js";
import { facts, notice, table, toast } from "../kit/parts.js";
import { send } from "./records.js";

const resultsShown = 100;
const kinds = { send: "Send: copy the keys once", mirror: "Mirror: copy the keys and every later change", compare: "Compare: report differences, change nothing" };
const modes = { keep: "Keep keys that differ at the target", overwrite: "Overwrite keys that differ", repair: "Overwrite, and delete keys that the source lacks", move: "Move: delete the sent keys at the source" };
const stores = { here: "This cluster", holdfast: "Another Holdfast cluster", consul: "Consul", etcd: "etcd" };

const targetOf = ({ ID }, operation) => `jobs/${encodeURIComponent(ID)}${operation ? `/${operation}` : ""}`;

const endpoint = ({ Addresses, Prefix }) => h("div", h("span.muted", `${Addresses?.join(",") ?? "this cluster"}/`), name(Prefix));

const route = (job) => ({ From: endpoint(job.From), To: job.To.map(endpoint) });

/** destruction describes the data that a job may destroy. It returns nothing if the job only adds keys. */
function destruction({ Kind, Mode, Replace }) {
  if (Kind === "compare") return "";
  if (Replace || Mode === "repair") return "overwrites and deletes keys at the target";
  return { overwrite: "overwrites keys at the target", move: "deletes keys at the source" }[Mode];
}

/** results renders the first results of a job's current run. */
async function results(job, signal) {
  const found = ((await get(targetOf(job, "results"), {}, signal)).Results ?? []).slice(0, resultsShown);
  return found.length > 0 && h("div.preview", table("Results", ["Key", "Result"], found.map(({ Key, Outcome, Detail }) =>
    [name(Key), [Outcome === "refused" ? "rejected" : Outcome, Detail && `: ${Detail}`]])));
}

export async function showJob(job) {
  const [place, closed] = [h("div"), new AbortController()];
  results(job, closed.signal).then((list) => fill(place, list), (error) => fill(place, h("p.muted", `The results are unavailable: ${error.message}`)));
  await dialog({
    title: `The job ${job.ID}`, wide: true, cancel: "Close",
    content: [
      job.Problem && notice("warn", "Problem:", job.Problem),
      facts({
        Kind: job.Kind, Mode: job.Mode, State: job.State, ...route(job), Except: job.Except?.map((prefix) => h("div", name(prefix))), "Runs on": job.Node,
        Created: moment(job.Created), Sent: size(job.Counts.Bytes), "Rate limit": job.Rate && `${size(job.Rate)}/s`, Reason: job.Reason,
      }),
      job.Notes?.map((note) => h("p.muted", note)),
      place,
      h("p.muted", `At most ${resultsShown} results are listed. To see all of them, run `, h("code", `holdfast copy jobs follow ${job.ID}`), "."),
    ],
  });
  closed.abort();
}

/** endpointField edits the source or the target of a job. */
function endpointField(side) {
  const prefix = textField({}, "Prefix", `${side} prefix`, { placeholder: "all keys" });
  const addresses = wordsField({}, "Addresses", `${side} addresses`, { required: true, placeholder: "https://a:8501, https://b:8501" });
  const token = textField({}, "Token", `${side} token`, { type: "password", hint: "For etcd, enter USER:PASSWORD." });
  const server = [areaField({}, "CA", `${side} CA certificates (PEM)`), textField({}, "ServerName", `${side} server name`)];
  const client = [areaField({}, "Certificate", `${side} client certificate (PEM)`), areaField({}, "Key", `${side} client key (PEM)`)];
  const remote = h("fieldset.stack", { hidden: true, disabled: true }, addresses.node, token.node, folded("TLS", false, ...server, ...client));
  const store = choiceField({}, "System", `${side} store`, stores, ({ target }) => {
    remote.hidden = remote.disabled = target.value === "here";
  });
  function read() {
    if (store.control.value === "here") return prefix.read();
    return { ...store.control.value !== "holdfast" && store.read(), ...readAll([prefix, addresses, ...server]), Credentials: readAll([token, ...client]) };
  }
  return { node: h("div.stack", store.node, prefix.node, remote), prefix: prefix.control, read };
}

/** preview runs the comparison that lists what a job would change, and removes that comparison again. */
async function preview(spec, signal, say) {
  const { Kind, Mode, From, To, Except, Rate } = spec;
  // The request is not aborted, because the comparison could then not be removed.
  let job = await (await send("POST", "jobs", { json: { Kind: "compare", Mode: Kind === "mirror" ? "repair" : Mode || "keep", From, To, Except, Rate } })).json();
  try {
    while (job.State !== "done") {
      if (job.State === "failed" || job.State === "waiting") throw new Error(`The preview failed: ${job.Problem}`);
      say(`Compared ${plural(job.Counts.Equal + job.Counts.Different, "key")}…`);
      await pause(300, signal);
      job = await get(targetOf(job), {}, signal);
    }
    return { ...job.Counts, list: await results(job, signal) };
  } finally {
    await request(targetOf(job), { method: "DELETE" }).catch(() => {}); // The comparison then stays in the list of jobs.
  }
}

async function create(spec, signal) {
  const job = await (await send("POST", "jobs", { json: spec, signal })).json();
  toast(`Started the job ${job.ID}`);
}

const isFolder = ({ Prefix }) => Prefix === "" || Prefix.endsWith("/");

/** confirmStart shows the preview of a destructive job, and resolves to true if the user has started the job. */
const confirmStart = (spec, plan, { Different, Equal, list }) => dialog({
  title: `Start a job that ${destruction(spec)}?`, plan, writes: true, wide: true, cancel: "Back",
  content: [
    facts({ ...route(spec), "Keys to change": number(Different), "Equal keys": number(Equal) }),
    list,
    Different > resultsShown && h("p.muted", "Only the first changes are shown."),
    notice("warn", "This preview shows the keys as they are now.", "The job compares both sides again when it runs."),
    typed("start"),
  ],
  choices: [{ label: "Start the job", kind: "danger", run: ({ signal }) => create(spec, signal).then(() => true) }],
});

export function startJob() {
  const [from, to] = [endpointField("Source"), endpointField("Target")];
  const id = textField({}, "ID", "Name", { placeholder: "generated" });
  const mode = choiceField({}, "Mode", "Mode", modes);
  const ofKind = {
    send: [mode],
    mirror: [flagField("Replace", "Replace the keys that the target already has"), flagField("Forward", "Forward writes at the target to the source")],
    compare: [],
  };
  const kind = choiceField({}, "Kind", "Kind", kinds, showOptions);
  const more = [
    linesField({}, "Except", "Prefixes to leave out", { hint: "One per line, without the source prefix." }),
    sizeField({}, "Rate", "Bandwidth per second"),
    textField({}, "Reason", "Reason, kept in the history", { maxlength: 256 }),
  ];
  function showOptions() {
    for (const [which, fields] of Object.entries(ofKind)) for (const { node } of fields) node.hidden = which !== kind.control.value;
  }
  showOptions();
  // Keys keep their names until the user chooses another prefix for the target.
  from.prefix.oninput = () => {
    to.prefix.value = from.prefix.value;
  };
  to.prefix.oninput = () => {
    from.prefix.oninput = null;
  };

  async function run({ signal, say }) {
    const spec = { ...readAll([id, kind, ...ofKind[kind.control.value], ...more]), From: from.read(), To: [to.read()] };
    if (isFolder(spec.From) && !isFolder(spec.To[0])) spec.To[0].Prefix += "/"; // Otherwise it would run into the rest of each key.
    const plan = await dryRun("POST", "jobs", { json: spec, signal });
    if (!destruction(spec)) {
      review(signal, plan);
      return create(spec, signal);
    }
    if (!await confirmStart(spec, plan, await preview(spec, signal, say))) throw new Error("The job was not started");
  }

  return dialog({
    title: "Start a job", writes: true, wide: true,
    content: [sideBySide(kind, id), sideBySide(from, to), Object.values(ofKind).flat().map((f) => f.node), folded("More options", false, ...more)],
    choices: [{ label: "Start", run }],
  });
}

/** change asks for confirmation and sends a request about a job. options returns further options of the request. */
async function change(job, { title, label, kind, method = "PUT", operation, content, options, hasEffects, done }) {
  async function run({ signal }) {
    await send(method, targetOf(job, operation), { ...options?.(), signal });
    toast(done);
  }
  const plan = hasEffects ? await foresee(method, targetOf(job, operation)) : null;
  return dialog({ plan, title: title ?? `${label} the job ${job.ID}?`, writes: true, content: [facts(route(job)), content], choices: [{ label, kind, run }] });
}

const pauseJob = (job) => change(job, {
  label: "Pause", operation: "pause", done: `Paused ${job.ID}`,
  content: h("p", "The job stops until you resume it.", job.Kind === "mirror" && " Its target stays read-only and falls behind."),
});

function resumeJob(job) {
  const renewal = [textField({}, "Token", "New token", { type: "password" }), areaField({}, "CA", "New CA certificates (PEM)")];
  return change(job, {
    label: "Resume", operation: "resume", done: `Resumed ${job.ID}`, options: () => ({ json: [readAll(renewal)] }),
    content: [
      h("p", "A new run starts, with the permissions of your token."),
      destruction(job) && notice("warn", `This job ${destruction(job)}.`),
      [job.From, ...job.To].some((end) => end.Addresses) && folded("Renew the credentials for the other store", false, ...renewal),
    ],
  });
}

function switchJob(job) {
  return change(job, {
    title: `Switch over the mirror ${job.ID}?`, label: "Switch over", operation: "switch", hasEffects: true, done: `${job.ID} stops as soon as both sides are equal`,
    content: h("p", "Stop the writes to the source first. As soon as both sides are equal, the mirror finishes and its target becomes writable."),
  });
}

function endJob(job) {
  const owns = job.Kind === "mirror" && job.State !== "done";
  const force = flagField("force", "Do not contact the target, and leave its keys read-only");
  return change(job, {
    label: "End", kind: "danger", method: "DELETE", hasEffects: true, done: `Ended ${job.ID}`, options: () => ({ query: force.read() }),
    content: owns
      ? [notice("warn", "The target becomes writable in its current state, even if it is behind.", "To wait until both sides are equal, switch over instead."), force.node, typed(job.ID)]
      : h("p", "The job stops and is removed from the list. Keys that it has already written are kept."),
  });
}

/** jobActions returns the buttons for the operations that apply to a job in its current state. */
export function jobActions(job) {
  const is = (...states) => states.includes(job.State);
  return [
    !is("paused", "done", "failed") && rowButton("Pause", job.ID, () => pauseJob(job)),
    is("paused", "failed", "waiting") && rowButton("Resume", job.ID, () => resumeJob(job)),
    job.Kind === "mirror" && is("following") && rowButton("Switch over", job.ID, () => switchJob(job)),
    rowButton("End", job.ID, () => endJob(job), "danger"),
  ];
}
