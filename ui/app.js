// The application shell. It opens the view that the URL selects, and shows the current user and the status of the
// node's replica.
//
// A view is a module whose default function receives {root, key, query, signal, live} and renders into root. signal
// aborts when the view is closed. live(event, refresh) calls refresh immediately and after each such event from
// kit/state.js.

import { logIn, showAccount } from "./actions/login.js";
import { dialog } from "./kit/dialog.js";
import { $, fill, h, render } from "./kit/dom.js";
import { moment, name, number, parentOf, plural, span } from "./kit/format.js";
import { problems, tones, watchHealth } from "./kit/health.js";
import { listKeys, onKey } from "./kit/keyboard.js";
import { askToLogIn, button, failure, notice } from "./kit/parts.js";
import { current, draft, go, link } from "./kit/route.js";
import { identify, isOld, keepPulsing, on, pulse, refreshLimits, state } from "./kit/state.js";
import showFolder from "./views/folder.js";
import showTree from "./views/tree.js";

const prefixesShown = 4;

const sections = { keys: "Data", changes: "Changes", sites: "Cluster", locks: "Locks", jobs: "Jobs", admin: "Admin", rollouts: "Rollouts" };

/** later returns a view function that loads its module on first use. */
const later = (file) => async (view) => (await import(`./views/${file}.js`)).default(view);

const views = new Map(Object.entries({
  keys: { show: showFolder },
  search: { show: later("search") },
  new: { show: later("editor") },
  edit: { show: later("editor"), ofKey: true },
  key: { show: later("key"), ofKey: true },
  history: { show: later("history"), ofKey: true },
  changes: { show: later("changes") },
  sites: { show: later("cluster") },
  locks: { show: later("locks") },
  jobs: { show: later("jobs") },
  rollouts: { show: later("rollouts") },
  admin: { show: later("admin") },
}));

let opened = { href: location.href, folder: "", life: new AbortController() };

/**
 * liveIn returns the live function for a view. Refreshes never overlap. A failed refresh is reported through tell, and
 * retried after the next status poll unless it failed with a 4xx status.
 */
function liveIn(signal, tell) {
  return (event, refresh) => {
    let [running, due, failed] = [false, false, false];
    async function run() {
      due = true;
      if (running) return;
      for (running = true; due && !signal.aborted;) {
        due = false;
        try {
          await refresh();
          if (failed) tell(null);
          failed = false;
        } catch (error) {
          tell((failed = error));
        }
      }
      running = false;
    }
    on(event, run, signal);
    on("pulse", () => failed && !(failed.status >= 400 && failed.status < 500) && run(), signal);
    run();
    return run;
  };
}

async function open() {
  opened.life.abort();
  opened = { href: location.href, folder: "", life: new AbortController() };
  draft.unsaved = null;
  document.querySelectorAll("dialog").forEach((box) => box.close());
  const { signal } = opened.life;
  const [trouble, root] = [h("div.trouble", { role: "alert" }), h("div.view")];
  const needsLogin = (error) => error.status === 403 && state.guarded && !state.user;
  const tell = (error) => render(trouble, error && (needsLogin(error) ? askToLogIn() : failure(error)));
  if (!document.activeElement.closest("#tree")) $("main").focus();
  fill($("main"), trouble, root);
  try {
    const route = current();
    if (!views.has(route.view)) throw new Error("Page not found. Check the link.");
    const { show, ofKey } = views.get(route.view);
    const section = route.view in sections ? route.view : "keys";
    if (section !== "admin" && section !== "rollouts") opened.folder = ofKey ? parentOf(route.key) : route.key;
    document.title = `${route.key || sections[section]} · Holdfast`;
    render($("#sections"), Object.entries(sections).map(([view, label], i) =>
      h("a", { href: link(view), "aria-current": view === section && "page", "aria-keyshortcuts": i + 1 }, label)));
    opened.section = section;
    showCopy();
    $("#tree").hidden = section !== "keys";
    const view = { ...route, root, signal, live: liveIn(signal, tell) };
    if (section === "keys") showTree({ ...view, root: $("#tree") });
    await show(view);
  } catch (error) {
    tell(error);
  }
}

const mayLeave = async () => !draft.unsaved?.() || dialog({
  title: "Discard your changes?",
  content: h("p", "Your changes have not been saved."),
  choices: [{ label: "Discard", kind: "danger", run: () => true }],
  cancel: "Keep editing",
});

async function navigate() {
  if (draft.unsaved?.()) {
    const wanted = location.href;
    history.replaceState(null, "", opened.href);
    if (!await mayLeave()) return;
    history.replaceState(null, "", wanted);
  }
  open();
}

const statusLink = () => opened.section !== "sites" && h("a", { href: link("sites") }, "View cluster status");

/**
 * problemBanner names the cluster's worst problem. The cluster view lists all of them instead. At a stale node, a mere
 * warning would repeat staleBanner.
 */
function problemBanner() {
  const [worst, ...others] = problems();
  if (!worst || opened.section === "sites" || (isOld() && worst.Severity !== "critical")) return null;
  return notice(tones[worst.Severity], [h("bdi", worst.Subject), `: ${worst.Summary}.`], others.length > 0 && `The cluster has ${plural(others.length, "more problem")}. `, statusLink());
}

/** staleBanner says how old the data of a stale node is. */
function staleBanner({ node, staleness, freshAsOf, cutOff, edge }) {
  const age = staleness ? `up to ${span(staleness)} old` : ["as of ", moment(freshAsOf, "an unknown time")];
  return notice("warn", [`${node} is ${cutOff ? "cut off from" : "behind"} the leader: its data is `, h("span", { "aria-live": "off" }, age), "."],
    cutOff && `You can read and search ${edge ? "the keys that it holds" : "all keys"}, but you cannot save changes. `, statusLink());
}

function banner() {
  const { failure: error } = state;
  if (error?.status === 403) return notice("bad", "The node rejected this token.", `${error.message} `, button("Log in again", changeUser));
  if (error) return notice("bad", error.status ? `${error.message}.` : "This node is not responding.", "What you see may be out of date. The web UI keeps retrying. You can also open it on any other node.");
  return [problemBanner(), isOld() && staleBanner(state)];
}

/** subsetBanner says which keys an edge holds, and through which nodes it gets their changes. */
function subsetBanner({ subset, fetching, path }) {
  const prefix = (text, i) => [i > 0 && ", ", h("a", { href: link("keys", parentOf(`${text}*`), { begins: text.slice(text.lastIndexOf("/") + 1) }) }, name(text))];
  let keys = "may hold only some of the keys";
  if (subset?.length === 0) keys = "holds no keys";
  else if (subset?.includes("")) keys = "holds all keys";
  else if (subset) keys = ["holds only ", subset.slice(0, prefixesShown).map(prefix), subset.length > prefixesShown && ` and ${subset.length - prefixesShown} more`];
  return notice("info", `${state.node} is an edge.`, "It ", keys, ". ",
    fetching && "It is fetching further prefixes. ",
    path?.length > 0 && `It follows ${path.join(", which follows ")}.`);
}

/** limitsBanner explains why the views offer fewer changes at this node than the token allows. */
function limitsBanner({ prefixes, learnerCertificate }) {
  const elsewhere = "For other changes, open the web UI of a voter.";
  if (prefixes?.length === 0) return notice("info", `The policy of ${state.site} allows no changes.`, "To make changes, open the web UI of a voter.");
  if (prefixes) return notice("info", [`The policy of ${state.site} allows changes only under `, prefixes.map((prefix, i) => [i > 0 && ", ", name(prefix)]), "."], elsewhere);
  const administrative = ["sites", "jobs", "admin", "rollouts"].includes(opened.section);
  return learnerCertificate && administrative && notice("info", `${state.node} is a learner, whose certificate allows changes only to keys and sessions.`, elsewhere);
}

/** overallHealth returns the tone and the text for the footer. Only a complete list without problems means that all is well. */
function overallHealth() {
  const found = problems();
  if (state.failure) return ["bad", "health unknown"];
  if (found.some((c) => /^(no_quorum|writes_fail)$/.test(c.Code))) return ["bad", "writes fail"];
  if (found.length > 0) return [tones[found[0].Severity], plural(found.length, "problem")];
  if (isOld()) return ["warn", "stale data"];
  return state.health?.Conditions && !state.health.Partial ? ["good", "no problems"] : ["", "health unknown"];
}

function showCopy() {
  const [tone, health] = overallHealth();
  render($("#subset"), state.edge && subsetBanner(state.edge), state.editing && limitsBanner(state.limits));
  render($("#banner"), banner());
  render($("#answering"),
    h(`span.dot.${tone}`),
    h("a", { href: link("sites") }, health),
    state.node && h("span", `${state.node} at ${state.site} · revision ${number(state.revision)}`),
    h("span.far", state.editing ? "Editing is on" : "Read-only"));
}

function showUser() {
  $("#account").hidden = !state.guarded;
  fill($("#account"), state.user ? state.user.Description || "Logged in" : "Log in");
}

/**
 * changeUser opens the account or login dialog. A login keeps an unsaved draft, because a token may expire during
 * editing. A logout discards everything.
 */
async function changeUser() {
  if (state.user && state.failure?.status !== 403) return showAccount(mayLeave);
  if (!await logIn()) return;
  await Promise.all([identify(), pulse()]);
  showUser();
  if (!draft.unsaved?.()) open();
}

async function switchEditing({ target }) {
  if (await mayLeave()) {
    state.editing = target.checked;
    if (state.editing) refreshLimits();
    open();
    target.focus();
  }
  target.checked = state.editing;
}

const theme = document.documentElement.dataset;
theme.theme = localStorage.getItem("holdfast-theme") ?? "";
$("#theme").onclick = () => {
  const dark = theme.theme ? theme.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  localStorage.setItem("holdfast-theme", (theme.theme = dark ? "light" : "dark"));
};
$("#search").onsubmit = (event) => {
  event.preventDefault();
  go(link("search", opened.folder, { q: event.target.q.value, rev: current().query.rev }));
  event.target.reset();
};
$("#skip").onclick = () => $("main").focus();
$("#help").onclick = listKeys;
$("#account").onclick = changeUser;
$("#editing").onchange = switchEditing;
addEventListener("keydown", onKey);
addEventListener("beforeunload", (event) => draft.unsaved?.() && event.preventDefault());
for (const event of ["pulse", "health", "limits"]) on(event, showCopy);
on("subset", () => !draft.unsaved?.() && !$("dialog[open]") && open());

await Promise.all([identify(), pulse()]);
addEventListener("hashchange", navigate);
showUser();
open();
watchHealth();
keepPulsing();
