// The eyes and hands of a test. Each function gives what is in the way, or nothing. Controls are found by the names
// that a screen reader speaks.
(() => {
  const scope = () => [...document.querySelectorAll("dialog[open]")].at(-1) ?? document.body;
  const text = () => document.body.innerText.replace(/\s+/g, " ");
  const nameOf = (e) => (e.ariaLabel ?? (e.labels?.[0]?.querySelector("span") ?? e.labels?.[0] ?? e).textContent).trim();
  const controls = () => [...scope().querySelectorAll("a, button, input, select, textarea")].filter((e) => e.checkVisibility());
  const find = (name) => controls().findLast((e) => nameOf(e) === name && e.ariaDisabled !== "true" && !e.running);
  const using = (use) => (name, ...args) => (find(name) ? use(find(name), ...args) : `no control "${name}" in: ${text()}`);

  const channels = (colour) => colour.match(/[\d.]+/g).map(Number);
  function luminance(colour) {
    const [r, g, b] = channels(colour).map((c) => (c <= 10 ? c / 3294 : ((c / 255 + 0.055) / 1.055) ** 2.4));
    return 0.2126 * r + 0.7152 * g + 0.0722 * b + 0.05;
  }
  function contrast(e) {
    let ground = e;
    while (channels(getComputedStyle(ground).backgroundColor)[3] === 0) ground = ground.parentElement;
    const ratio = luminance(getComputedStyle(e).color) / luminance(getComputedStyle(ground).backgroundColor);
    return Math.max(ratio, 1 / ratio);
  }

  return {
    sees: (wanted) => !text().includes(wanted) && `no "${wanted}" in: ${text()}`,
    misses: (unwanted) => text().includes(unwanted) && `"${unwanted}" is there`,
    isAt: (name) => nameOf(document.activeElement) !== name && `the focus is at "${nameOf(document.activeElement)}"`,
    clicks: using((e) => {
      e.focus();
      e.click();
    }),
    focuses: using((e) => e.focus()),
    selects: using((e) => {
      e.focus();
      e.select();
    }),
    chooses: using((e, value) => {
      e.value = value;
      e.dispatchEvent(new Event("change"));
    }),
    reaches: using((e) => {
      const { x, y, width, height } = e.getBoundingClientRect();
      return !e.contains(document.elementFromPoint(x + width / 2, y + height / 2)) && "it is covered, or off the screen";
    }),
    inspects() {
      const written = [...scope().querySelectorAll("*")].filter((e) => e.checkVisibility() && [...e.childNodes].some((n) => n.data?.trim()));
      return [
        ...written.filter((e) => contrast(e) < 4.5).map((e) => `a contrast of ${contrast(e).toFixed(2)}: ${e.outerHTML}`),
        ...controls().filter((e) => !nameOf(e)).map((e) => `no name: ${e.outerHTML}`),
        ...[...document.querySelectorAll("html, main, dialog")].filter((e) => e.scrollWidth > e.clientWidth).map((e) => `${e.tagName} scrolls sideways`),
        ...[...scope().querySelectorAll(".scrolls:has(> table)")].filter((e) => e.scrollWidth > e.clientWidth).map((e) => `the table ${e.firstChild.ariaLabel} is cut off`),
        ...text().match(/undefined|NaN|\[object/g) ?? [],
      ].join("\n");
    },
  };
})()
