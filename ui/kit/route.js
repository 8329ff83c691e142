// Routing. URLs have the form #/VIEW/KEY?QUERY and contain the whole state of a view.

import { escapeKey, queryText } from "./api.js";

export const link = (view, key = "", query) => `#/${view}/${escapeKey(key)}${queryText(query)}`;

/** linkTo returns the URL of an entry in a listing. */
export const linkTo = (entry, rev) => link(entry.Folder ? "keys" : "key", entry.Key, { rev });

export function current() {
  const [, view, key = "", query] = location.hash.match(/^#?\/?([^/?]*)(?:\/([^?]*))?(.*)/);
  return { view: view || "keys", key: decodeURIComponent(key), query: Object.fromEntries(new URLSearchParams(query)) };
}

/** go navigates to href, and reloads the view if it is already open. */
export function go(href) {
  const before = location.href;
  location.hash = href;
  if (location.href === before) dispatchEvent(new Event("hashchange"));
}

/** draft.unsaved is set by the editor to a function that reports whether there are unsaved changes. */
export const draft = { unsaved: null };
