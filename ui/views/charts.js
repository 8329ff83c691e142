// The charts of requests, latency and staleness in the cluster view.

import { h, svg } from "../kit/dom.js";
import { number, span } from "../kit/format.js";
import { state } from "../kit/state.js";

const sampleSeconds = 10;
const [width, height] = [360, 100];

const rounded = (n) => number(Number(n.toPrecision(n < 100 ? 2 : 3)));
const perSecond = (n) => `${rounded(n)}/s`;
const duration = (ms) => (ms < 1000 ? `${rounded(ms)} ms` : ms < 120e3 ? `${rounded(ms / 1000)} s` : span(ms));
const clock = (seconds) => new Date(seconds * 1000).toTimeString().slice(0, 8);

/** ceiling returns the lowest round number that is at least n, and at least 1. */
function ceiling(n) {
  const unit = 10 ** Math.floor(Math.log10(Math.max(1, n)));
  return unit * [1, 2, 4, 6, 8, 10].find((factor) => factor * unit >= n);
}

const card = (title, ...content) => h("section.card.plot", { "aria-label": title }, h("h2", title), content);

const blank = (title, ...why) => card(title, h("p.empty", h("span", why)));

/**
 * plot renders a chart whose axis starts at zero. Each of series is [label, tone, values], with a value for each of
 * times. A value covers the interval that ends at its time. A negative value is unknown, and leaves a gap.
 */
function plot({ title, subject, note, times, series, format }) {
  const [start, end] = [times[0] - sampleSeconds, times.at(-1)];
  const top = ceiling(Math.max(...series.flatMap(([, , values]) => values)));
  const x = (time) => ((width * (time - start)) / (end - start)).toFixed(1);
  const y = (value) => (height * (1 - value / top)).toFixed(1);
  const steps = (values) => values.map((value, i) => {
    if (value < 0) return "";
    const joined = values[i - 1] >= 0 && times[i] - times[i - 1] < 2 * sampleSeconds;
    return `${joined ? "V" : `M${x(times[i] - sampleSeconds)} `}${y(value)}H${x(times[i])}`;
  }).join("");
  const shown = (value) => (value < 0 ? "no data" : format(value));
  const summary = series.map(([label, , values]) => `${label}: at most ${shown(Math.max(...values))}`).join(". ");
  return card(title,
    h("p.muted", `${subject}, last ${span((end - start) * 1000)}`),
    h("div.axes",
      h("div.scale", [top, top / 2, 0].map((value) => h("small", format(value)))),
      svg("svg", { viewBox: `0 0 ${width} ${height}`, preserveAspectRatio: "none", role: "img", "aria-label": summary },
        svg("title", summary),
        svg("path.grid", { d: [0, height / 2, height].map((level) => `M0 ${level}H${width}`).join("") }),
        series.map(([, tone, values]) => svg(`path.${tone}`, { d: steps(values) }))),
      h("div.period", h("small", clock(start)), h("small", clock(end)))),
    h("ul.legend", series.map(([label, tone, values]) => h("li", h(`span.dot.${tone}`), `${label} `, h("strong", shown(values.at(-1)))))),
    h("small", note));
}

const waiting = `The first sample appears within ${2 * sampleSeconds} s.`;

function trafficCharts({ traffic, trafficFailure }, mayRead) {
  const both = (...why) => ["Requests", "Latency"].map((title) => blank(title, why.map((part) => part.cloneNode?.(true) ?? part)));
  if (!mayRead || trafficFailure?.status === 403) return both("To see this chart, your token needs ", h("code", "agent"), ` read permission for ${state.node}.`);
  if (trafficFailure) return both(`The figures of ${state.node} are unavailable. ${trafficFailure.message}`);
  if (!traffic?.Samples.length) return both(traffic ? waiting : "Loading…");
  const { Node, Samples } = traffic;
  const times = Samples.map((s) => s.Time);
  const rate = (field) => Samples.map((s) => s[field] / s.Seconds);
  const latency = (field) => Samples.map((s) => (s.Timed ? s[field] * 1000 : -1));
  return [
    plot({
      title: "Requests", subject: `Served by ${Node}`, times, format: perSecond,
      series: [["All", "info", rate("Requests")], ["Server errors", "bad", rate("Errors")]],
      note: "All API requests, including those of the web UI.",
    }),
    plot({
      title: "Latency", subject: `Measured at ${Node}`, times, format: duration,
      series: [["Median", "info", latency("P50")], ["99th percentile", "warn", latency("P99")]],
      note: "Key requests, without blocking queries or streams.",
    }),
  ];
}

function stalenessChart({ lag: { Times, Staleness }, led }) {
  if (Times.length === 0) return blank("Staleness", waiting);
  const all = Object.values(Staleness);
  const own = Object.hasOwn(Staleness, state.node) ? Staleness[state.node] : Times.map(() => -1);
  const highest = Times.map((_, i) => Math.max(-1, ...all.map((values) => values[i])));
  return plot({
    title: "Staleness", subject: led ? "All members" : `Only ${state.node}`, times: Times, format: duration,
    series: [[state.node, "info", own], ...(led ? [["Highest", "warn", highest]] : [])],
    note: led ? "Members whose staleness is unknown are left out." : "Without a leader, the staleness of the other members is unknown.",
  });
}

/** charts renders the charts. An edge has none for staleness, because it would have to fetch the samples over the WAN. */
export const charts = (cluster, mayReadTraffic) => h("div.plots", trafficCharts(cluster, mayReadTraffic), !state.edge && stalenessChart(cluster));
