// The use of shared resources, and the request rates of the busiest clients.

import { denied, intro, obstacle, recordTable, usage, warnAt } from "../kit/admin.js";
import { get } from "../kit/api.js";
import { fill, h, render } from "../kit/dom.js";
import { name, number, size } from "../kit/format.js";
import { empty, notice } from "../kit/parts.js";
import { showConditions } from "./conditions.js";

const reloadEvery = 5000; // milliseconds, because each request reaches every member
const rates = ["Requests", "Cost", "Delayed", "Rejected"];

/** ownerName must match command.OwnerInfo.String, so that an owner has the same name in the CLI. */
function ownerName({ AccessorID, Description = "", Root = "" }) {
  if (!AccessorID) return Root || "no token";
  const subject = Description.match(/^token created via login as "?([^"]*)/)?.[1] ?? Description;
  const text = [Root, subject].map((part) => [...part].slice(0, 64).join("")).join(" ");
  return `${text.trim() || "token"} (${AccessorID.slice(-12)})`;
}

const percent = (r) => (r.Capacity ? r.Used * 100 / r.Capacity : 0);

function resourceRow(r) {
  const format = r.Unit === "bytes" ? size : number;
  return [
    h("strong", name(r.Name)), r.Node || h("span.muted", "whole cluster"), usage(r.Used, r.Capacity, format),
    r.Owners?.length ? r.Owners.map((o) => h("div", h("bdi", ownerName(o)), h("span.muted", ` ${format(o.Used)}`))) : h("span.muted", "none"),
  ];
}

function report({ Resources, Clients, Missing }) {
  const resources = Resources ?? [];
  const scarce = resources.filter((r) => percent(r) >= warnAt);
  return [
    intro("Usage is charged to an owner, which is a token or all logins of one subject."),
    Missing?.length > 0 && notice("warn", `No report from ${Missing.join(", ")}.`, "The figures do not include these members."),
    h("h2", "Clients"),
    Clients?.length
      ? recordTable("Clients", ["Owner", ...rates.map((rate) => [`${rate}/s`, "figure"])], Clients.map((c) => [h("bdi", ownerName(c)), ...rates.map((rate) => number(c[rate].toFixed(1)))]))
      : empty("No recent requests"),
    h("h2", "Resources"),
    recordTable("Resources", ["Resource", "Node", "Used", "Largest owners"], [...scarce, ...resources.filter((r) => percent(r) < warnAt)].map(resourceRow)),
  ];
}

export default async function showUsage({ root, signal, live }) {
  const problem = await obstacle("usage", "operator");
  if (problem) return fill(root, problem);
  showConditions({ root, live }, /^(resource|history|hourly_quota)_/);
  fill(root, h("p.muted", "Loading…"));
  let notBefore = 0;
  live("pulse", async () => {
    if (Date.now() < notBefore) return;
    try {
      render(root, report(await get("usage", { stale: false }, signal)));
      notBefore = Date.now() + reloadEvery;
    } catch (error) {
      if (error.status !== 403) throw error;
      notBefore = Infinity; // Each denied request would be logged.
      fill(root, denied("usage"));
    }
  });
}
