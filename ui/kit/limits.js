// The changes that the leader rejects from this node whatever the token, because of the node's certificate or its site's policy.

import { get } from "./api.js";

export const noLimits = { prefixes: null, learnerCertificate: false, foreignNodes: [] };

/** writablePrefixes returns the prefixes that a policy lets a site change, or null if it does not restrict the site. */
function writablePrefixes(policy, { site, edge }) {
  if (!policy || policy.Unrestricted) return null;
  if (policy.ReadOnly || (policy.NoKeys && edge)) return [];
  return (policy.WritePrefixes ?? policy.Prefixes)?.map((prefix) => prefix.replaceAll("{site}", site)) ?? null;
}

/** hasLearnerCertificate reads the node's certificate if the token may. Otherwise it relies on the node's role and its use of TLS. */
async function hasLearnerCertificate(self, maySeeStatus, signal) {
  if (self.Role !== "learner" || self.Voter || self.TLS !== "on") return false;
  return !await maySeeStatus() || Boolean((await get("replica/status", {}, signal)).TLS?.Name?.includes("/learner/"));
}

/** loadLimits returns an object like noLimits. foreignNodes are the members at other sites. At an edge, no request crosses the WAN. */
export async function loadLimits(state, maySeeStatus) {
  const signal = AbortSignal.timeout(10_000);
  if (state.edge) return { ...noLimits, prefixes: writablePrefixes((await get("site-policies", {}, signal))[0], state) };
  const sites = await get("sites", {}, signal);
  const own = sites.find(({ Name }) => Name === state.site);
  return {
    prefixes: writablePrefixes(own.Policy, state),
    learnerCertificate: await hasLearnerCertificate(own.Servers.find(({ Name }) => Name === state.node), maySeeStatus, signal),
    foreignNodes: sites.filter((site) => site !== own).flatMap((site) => site.Servers.map(({ Name }) => Name)),
  };
}
