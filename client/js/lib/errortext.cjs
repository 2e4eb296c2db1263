// The text that the cluster keeps of a failure: the error, and below it the last frames.
//
//   TypeError: no email
//     at addressOf (shop/mail.js:12:9)
//     at sendReceipt (shop/jobs.js:40:3)
//
// The cluster groups errors by their first line, and cuts a text at its end: to 1 KiB, and to less in a timer's history.
// So the innermost frame comes first.
"use strict";

const { Buffer } = require("node:buffer");
const { sep } = require("node:path");
const process = require("node:process");
const { pathToFileURL } = require("node:url");

const MAX_BYTES = 1024;
const MAX_FRAME_BYTES = 120;
const INNERMOST_FRAMES = 3;
const APPLICATION_FRAMES = 3;
const FRAME_PREFIX = "\n  at ";
const TRAILING_FRAMES = /(\n {2}at [^\n]*)+$/;
const V8_FRAME = /^ {4}at /;
const WORKER_FRAME = /[\\/]lib[\\/]worker[\\/]\w+\.cjs:/;
const LIBRARY_FRAME = /node_modules|\bnode:|\(<anonymous>\)/;

/** @param {string} message @param {string} [stack] The property of an Error. */
function errorText(message, stack = "") {
  const frames = lastFrames(stack).map((frame) => FRAME_PREFIX + cut(frame, MAX_FRAME_BYTES)).join("");
  return cut(message, MAX_BYTES - Buffer.byteLength(frames)) + frames;
}

/**
 * An error's text without its frames.
 * @param {string} text
 */
function messageOf(text) {
  return text.replace(TRAILING_FRAMES, "");
}

/** @param {string} text */
function framesOf(text) {
  return text.slice(messageOf(text).length).split(FRAME_PREFIX).slice(1);
}

/** @param {string} text @param {number} maxBytes */
function cut(text, maxBytes) {
  const bytes = Buffer.alloc(maxBytes);
  return bytes.toString("utf8", 0, bytes.write(text)); // write leaves out a character that does not fit
}

/**
 * An error often comes from deep inside a library. So the application's last frames follow the innermost ones.
 * @param {string} stack
 */
function lastFrames(stack) {
  const all = stack.split("\n").filter((line) => V8_FRAME.test(line)).map((line) => line.replace(V8_FRAME, ""));
  const workerAt = all.findIndex((frame) => WORKER_FRAME.test(frame));
  const frames = workerAt < 0 ? all : all.slice(0, workerAt);
  const application = frames.slice(INNERMOST_FRAMES).filter((frame) => !LIBRARY_FRAME.test(frame));
  return [...frames.slice(0, INNERMOST_FRAMES), ...application.slice(0, APPLICATION_FRAMES)].map(withShortPath);
}

/**
 * Takes the working directory out of a frame's path.
 * @param {string} frame
 */
function withShortPath(frame) {
  try {
    const directory = process.cwd() + sep;
    return frame.replace(pathToFileURL(directory).href, "").replace(directory, "");
  } catch {
    return frame; // a deploy has removed the directory
  }
}

module.exports = { errorText, messageOf, framesOf, cut };
