// The warnings of the node's answers. They stay until they are dismissed, also when the view changes: after "Schedule" it does at once.

import { h } from "./dom.js";
import { button } from "./parts.js";

const MOST_SHOWN = 5;

export const warnings = h("div.warnings", { role: "alert" });

/** @param {string} text */
function show(text) {
  if ([...warnings.querySelectorAll("span")].some((shown) => shown.textContent === text)) return;
  const line = h("p.warn", {}, h("span", {}, text), button("Dismiss", () => line.remove(), "plain"));
  warnings.append(line);
  if (warnings.children.length > MOST_SHOWN) warnings.firstElementChild?.remove();
}

addEventListener("warned", (event) => /** @type {CustomEvent} */ (event).detail.forEach(show));
