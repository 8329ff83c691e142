// DOM helpers. All strings are inserted here, as text nodes, so that they are never interpreted as markup.

const handlers = ["onclick", "onchange"]; // the event handlers that render updates

const nodes = (children) => children.flat(Infinity).filter((child) => child || child === 0);

function build(element, classes, args) {
  const attributes = args[0]?.constructor === Object ? args.shift() : {};
  element.classList.add(...classes.filter(Boolean));
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) element[name] = value;
    else if (value !== false && value != null) element.setAttribute(name, value === true ? "" : value);
  }
  for (const child of nodes(args)) element.append(child);
  return element;
}

/**
 * h("tag.class", {attributes}, ...children) creates an element. The attributes are optional, and falsy children other
 * than 0 are skipped.
 */
export function h(selector, ...args) {
  const [tag, ...classes] = selector.split(".");
  return build(document.createElement(tag), classes, args);
}

/** svg is like h, but creates an SVG element. */
export function svg(selector, ...args) {
  const [tag, ...classes] = selector.split(".");
  return build(document.createElementNS("http://www.w3.org/2000/svg", tag), classes, args);
}

export const $ = (selector) => document.querySelector(selector);

/** fill replaces the children of parent. */
export const fill = (parent, ...children) => parent.replaceChildren(...nodes(children));

/**
 * render is like fill, but updates only the nodes that differ, which preserves focus, selection and scroll position.
 */
export const render = (parent, ...children) => morph(parent, h("div", children));

function morph(parent, wanted) {
  const had = [...parent.childNodes];
  const next = [...wanted.childNodes];
  had.slice(next.length).forEach((node) => node.remove());
  next.forEach((node, i) => {
    const old = had[i];
    if (!old) parent.append(node);
    else if (old.nodeName !== node.nodeName) old.replaceWith(node);
    else if (node.nodeType === Node.ELEMENT_NODE) morphElement(old, node);
    else if (old.data !== node.data) old.data = node.data;
  });
}

function morphElement(old, node) {
  if (old.nodeName === "DETAILS") node.open = old.open;
  for (const name of old.getAttributeNames()) if (!node.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of node.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  for (const name of handlers) old[name] = node[name];
  if (node.type === "checkbox") old.checked = node.checked;
  morph(old, node);
}

/** pause resolves after ms milliseconds, or when signal aborts. */
export function pause(ms, signal) {
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, ms);
    signal?.addEventListener("abort", end);
  });
}

export function download(name, blob) {
  const href = URL.createObjectURL(new Blob([blob], { type: "application/octet-stream" }));
  h("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
