// Refuses options that do not exist. An ignored option is a silent wrong result.
"use strict";

const { isBoxedPrimitive, isMap, isNativeError, isSet, isTypedArray } = require("node:util").types;
const { invalid } = require("./errors.cjs");

/**
 * @template {object} T
 * @param {T} options @param {string[]} known @returns {T}
 */
function checkOptions(options, known) {
  if (!isObject(options)) throw invalid("options", options, `expected an object with some of ${known.join(", ")}`);
  for (const [name, value] of Object.entries(options)) {
    if (known.includes(name)) continue;
    const shown = /token|secret/i.test(name) ? "(hidden)" : value;
    throw invalid(name, shown, noSuch("option", name, known));
  }
  return options;
}

/**
 * Whether a value is an object whose properties are its content.
 * @param {unknown} value @returns {value is Record<string, any>}
 */
function isObject(value) {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !opaqueType(value);
}

/**
 * The type of an object whose content is not in its properties, such as "Map" or "Promise"; undefined for any other value.
 * @param {any} value @returns {string | undefined}
 */
function opaqueType(value) {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return undefined;
  if (typeof value.then === "function") return "Promise";
  const type = Object.prototype.toString.call(value).slice("[object ".length, -1);
  if (type === "Object" || isTypedArray(value) || isBoxedPrimitive(value)) return undefined;
  return isMap(value) || isSet(value) || isNativeError(value) || Object.keys(value).length === 0 ? type : undefined;
}

/**
 * The text for an unknown name, with the known one that was probably meant.
 * @param {string} what @param {string} name @param {string[]} known
 */
function noSuch(what, name, known) {
  const [closest] = [...known].sort((a, b) => editDistance(name, a) - editDistance(name, b));
  if (closest && editDistance(name, closest) <= Math.max(2, name.length / 3)) {
    return `there is no such ${what}; did you mean ${closest}?`;
  }
  return `there is no such ${what}` + (known.length <= 10 ? `; there are ${known.join(", ")}` : "");
}

/** @param {string} a @param {string} b */
function editDistance(a, b) {
  let row = Array.from({ length: b.length + 1 }, (_, j) => j);
  for (let i = 0; i < a.length; i++) {
    const next = [i + 1];
    for (let j = 0; j < b.length; j++) {
      next.push(Math.min(row[j + 1] + 1, next[j] + 1, row[j] + Number(a[i] !== b[j])));
    }
    row = next;
  }
  return row[b.length];
}

module.exports = { checkOptions, isObject, opaqueType, noSuch };
