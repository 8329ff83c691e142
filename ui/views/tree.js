// The key tree in the sidebar. It loads only the expanded folders, one page at a time.

import { body, path, read } from "../kit/api.js";
import { h, render } from "../kit/dom.js";
import { name, parentOf } from "../kit/format.js";
import { button, icon } from "../kit/parts.js";
import { linkTo } from "../kit/route.js";
import { held } from "../kit/state.js";

const page = 50;

/** open maps each expanded folder to the number of names shown. It persists across views. */
const open = new Map([["", page]]);

export default function showTree({ root, key, query: { rev }, signal, live }) {
  const way = [];
  let revealed = false;
  for (let step = key; step; step = parentOf(step)) {
    way.push(step);
    if (step.endsWith("/") && !step.startsWith("/") && !open.has(step)) open.set(step, page);
  }

  function show(prefix, limit) {
    if (limit) open.set(prefix, limit);
    else open.delete(prefix);
    refresh();
  }

  async function branch(Key, prefix) {
    const Folder = Key.endsWith("/");
    const isOpen = open.has(Key);
    return h("li",
      h("div.branch",
        Folder && button(icon("chevron"), () => show(Key, isOpen ? 0 : page), { kind: "plain", tabindex: -1, "aria-label": `Contents of ${Key}`, "aria-expanded": String(isOpen) }),
        h("a.item", { href: linkTo({ Key, Folder }, rev), "aria-current": Key === key && "page" }, icon(Folder ? "folder" : "key"), name(Key.slice(prefix.length)))),
      isOpen && await list(Key));
  }

  async function list(prefix) {
    const limit = open.get(prefix);
    const reply = await read(path("kv", prefix), { ...held(prefix), keys: true, separator: "/", limit, rev }, signal);
    const more = reply.headers.has("X-Holdfast-More");
    const beyond = more ? way.filter((step) => parentOf(step) === prefix) : []; // keep the path to the current key visible
    const names = [...new Set([...await body(reply) ?? [], ...beyond])].filter((found) => found !== prefix);
    return h("ul",
      await Promise.all(names.map((found) => branch(found, prefix))),
      more && h("li", button("More…", () => show(prefix, limit + page), { kind: "plain.item" })));
  }

  /** reveal scrolls to the open key if it is out of view. It does so once, so that a refresh does not undo the user's scrolling. */
  function reveal() {
    const item = root.querySelector("[aria-current]")?.getBoundingClientRect();
    if (revealed || !item?.height) return;
    revealed = true;
    const pane = root.getBoundingClientRect();
    if (item.top < pane.top || item.bottom > pane.bottom) root.scrollTop += item.top - pane.top - (pane.height - item.height) / 2;
  }

  const refresh = live("data", async () => {
    try {
      render(root, await list(""));
      reveal();
    } catch (error) {
      if (!signal.aborted) way.forEach((step) => open.delete(step)); // An invalid name in one URL must not break later views.
      throw error;
    }
  });
}
