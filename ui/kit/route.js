// Links have the form #/VIEW/KEY?QUERY, and hold all that a view shows.

import { escapeKey, queryText } from "./api.js";

export const link = (view, key = "", query) => `#/${view}/${escapeKey(key)}${queryText(query)}`;

/** linkTo leads to an entry of a listing. */
export const linkTo = (entry, rev) => link(entry.Folder ? "keys" : "key", entry.Key, { rev });

export function current() {
  const [, view, key = "", query] = location.hash.match(/^#?\/?([^/?]*)(?:\/([^?]*))?(.*)/);
  return { view: view || "keys", key: decodeURIComponent(key), query: Object.fromEntries(new URLSearchParams(query)) };
}

/** go opens a link, anew if it is open. */
export function go(href) {
  const before = location.href;
  location.hash = href;
  if (location.href === before) dispatchEvent(new Event("hashchange"));
}

/** draft.unsaved tells whether leaving the view would drop typed text; the editor sets it. */
export const draft = { unsaved: null };
