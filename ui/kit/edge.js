// The status of the node that serves the UI, if that is an edge and so holds only a subset of the keys.

import { get } from "./api.js";

/**
 * describeEdge returns {subset, fetching, path}, without a request that crosses the WAN. Only subset is set if the
 * token may not read the node's status. subset is null before the user has logged in, and for a token with a root
 * prefix, whose keys have other names.
 */
export async function describeEdge({ site, guarded, user }, maySeeStatus, signal) {
  const denied = (error) => (error.status === 403 ? null : Promise.reject(error));
  const status = maySeeStatus ? await get("replica/status", {}, signal).catch(denied) : null;
  const { Subset, Fetching, Path } = status?.Edge ?? {};
  const edge = { subset: Subset ?? [], fetching: Fetching?.length > 0, path: Path };
  if (user?.Root || (guarded && !user && !status)) return { ...edge, subset: null };
  if (status && !edge.subset.includes("<hidden>")) return edge;
  const policies = await get("site-policies", {}, signal).catch(denied); // An edge has only the policy of its own site.
  return { ...edge, subset: policies && (policies[0]?.NoKeys ? [] : policies[0]?.Prefixes ?? [""]).map((prefix) => prefix.replaceAll("{site}", site)) };
}
