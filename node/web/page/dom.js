// Makes elements, and keeps them up to date.

/** @typedef {Node | string | number | false | null | undefined | any[]} Child */

const SVG = ["svg", "path", "rect", "g", "title"];

/**
 * An element, as h("a.button", { href }, "text"). Strings become text, never markup.
 * @param {string} selector @param {Record<string, any>} attributes @param {...Child} children @returns {HTMLElement}
 */
export function h(selector, attributes = {}, ...children) {
  const [tag, ...classes] = selector.split(".").filter(Boolean);
  const element = /** @type {any} */ (SVG.includes(tag) ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag));
  element.classList.add(...classes);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element[name] = value;
    else if (present(value)) element.setAttribute(name, value);
  }
  element.append(...children.flat(Infinity).filter(present));
  return element;
}

/** @param {unknown} value */
const present = (value) => value !== undefined && value !== null && value !== false;

/**
 * Gives a new content to an element and changes only what differs, so that focus, selection and scrolling stay.
 * @param {Element} element @param {Child} content
 */
export function update(element, content) {
  const fresh = [...h("div", {}, content).childNodes];
  [...element.childNodes].slice(fresh.length).forEach((old) => old.remove());
  fresh.forEach((node, i) => {
    const old = element.childNodes[i];
    if (!old) element.append(node);
    else if (old instanceof Element && old.nodeName === node.nodeName) become(/** @type {HTMLElement} */ (old), /** @type {HTMLElement} */ (node));
    else if (!old.isEqualNode(node)) old.replaceWith(node);
  });
}

/** @param {HTMLElement} old @param {HTMLElement} fresh */
function become(old, fresh) {
  for (const name of old.getAttributeNames()) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  [old.onclick, old.onsubmit] = [fresh.onclick, fresh.onsubmit];
  update(old, [...fresh.childNodes]);
}

/** The pace of a view that may read millions of far timers from disk. */
export const SCANNING = { rest: 10 };

/**
 * An element that is rendered now, at each refresh(), and every so many milliseconds (0: never) while it is seen. After a failure the
 * last content stays, dimmed, below the reason.
 * @param {() => Promise<Child>} render @param {number} every
 * @param {{rest?: number}} pace the pause is also at least so many times as long as the rendering took
 */
export function live(render, every = 2000, { rest = 0 } = {}) {
  const [problem, content] = [h("p.problem", { role: "alert" }), h("div.stack")];
  const element = h("div.live", { "aria-busy": true }, problem, content);
  let newest = 0;
  async function refresh() {
    const turn = ++newest;
    const [result] = await Promise.allSettled([render()]);
    if (turn !== newest) return;
    update(problem, result.status === "rejected" && result.reason.message);
    if (result.status === "fulfilled") update(content, result.value);
    element.removeAttribute("aria-busy");
  }
  async function again() {
    if (!element.isConnected) return;
    const began = performance.now();
    if (!document.hidden || !newest) await refresh();
    if (every) setTimeout(again, Math.max(every, rest * (performance.now() - began)));
  }
  setTimeout(again);
  return Object.assign(element, { refresh });
}
