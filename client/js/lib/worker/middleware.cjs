// Middleware: functions around a handler.
"use strict";

const { invalid } = require("../errors.cjs");

/**
 * The handler inside its middleware, of which the first is the outermost.
 * @param {import("../api.js").Handler} handler @param {readonly import("../api.js").Middleware[]} middleware
 * @returns {import("../api.js").Handler}
 */
function withMiddleware(handler, middleware = []) {
  if (!Array.isArray(middleware) || middleware.some((one) => typeof one !== "function")) {
    throw invalid("middleware", middleware, "expected an array of functions such as (delivery, next) => next()");
  }
  let wrapped = handler;
  for (const one of [...middleware].reverse()) wrapped = surround(wrapped, one);
  return wrapped;
}

/**
 * @param {import("../api.js").Handler} inner @param {import("../api.js").Middleware} middleware
 * @returns {import("../api.js").Handler}
 */
function surround(inner, middleware) {
  return async (delivery) => {
    /** @type {Promise<unknown> | undefined} */
    let running;
    const next = () => {
      const call = (async () => inner(delivery))().finally(() => {
        if (running === call) running = undefined;
      });
      call.catch(() => {}); // a middleware that ignores the promise must not end the process
      running = call;
      return call;
    };
    const result = await middleware(delivery, next);
    return running ?? result; // a middleware that forgets to await next must not ack a handler that still runs
  };
}

module.exports = { withMiddleware };
