// One attempt of a call, on a kept connection. fetch would take neither the cluster's authority nor a client's certificate.
"use strict";

const { Buffer } = require("node:buffer");
const http = require("node:http");
const https = require("node:https");
const { connect } = require("node:tls");
const { urlToHttpOptions } = require("node:url");
const { authorization, tlsFiles } = require("./connection.cjs");
const { CarillonError, GatewayError, UnavailableError, errorOf } = require("./errors.cjs");
const { isObject } = require("./options.cjs");
const { MAX_CONNECTIONS, Slots } = require("./slots.cjs");
const { LONGEST_TIMER_MS } = require("./time.cjs");

/** @typedef {import("./api.js").Json} Json */

/** After so long a node that says nothing is left for the next. */
const ATTEMPT_MS = 6000;
/** What an attempt gets even at the call's deadline. */
const SHORTEST_WAIT_MS = 100;
/** A proxy that announces an hour of maintenance must not keep a worker away if it ends sooner. */
const LONGEST_RETRY_AFTER_MS = 60_000;

/** Calls go to one node until that fails. */
class Transport {
  #nodes;
  #headers;
  #current = 0;
  #slots = new Slots();

  /** @param {import("./connection.cjs").Cluster} cluster @param {Record<string, string>} [headers] For each call. */
  constructor({ urls, tls }, headers = {}) {
    this.#headers = headers;
    const secureContext = tls ? tlsFiles(tls) : undefined;
    this.#nodes = urls.map((url) => new Endpoint(url, secureContext));
  }

  /**
   * Waits until a connection is free. The post inside send chooses its node and its time-out only then.
   * @param {string} path @param {number} timeout @param {() => Promise<Json>} send
   */
  async withSlot(path, timeout, send) {
    if (path === "deliveries/receive") return send(); // it may wait for minutes, and must not keep other calls waiting
    await this.#slots.acquire(timeout);
    try {
      return await send();
    } finally {
      this.#slots.release();
    }
  }

  /** @param {string} path @param {string} body @param {unknown} token @param {number} timeout @returns {Promise<Json>} */
  async post(path, body, token, timeout) {
    const at = this.#current;
    const headers = { "Content-Type": "application/json", ...this.#headers, ...authorization(token) };
    let response;
    try {
      response = await this.#nodes[at].post(path, body, headers, timeout);
      return readAnswer(response.url, response.status, response.text);
    } catch (error) {
      if (error instanceof CarillonError) this.#failed(at, error, response?.retryAfter ?? "");
      throw error;
    }
  }

  /**
   * A proxy's Retry-After holds for its own address, so a call waits only if all addresses have asked for that.
   * @param {number} at @param {InstanceType<typeof CarillonError>} error @param {string} retryAfter
   */
  #failed(at, error, retryAfter) {
    const now = performance.now();
    const delay = error instanceof GatewayError ? delayOf(retryAfter) : 0;
    if (delay > 0) this.#nodes[at].notBefore = now + delay;
    const waits = this.#nodes.map((node) => Math.max(node.notBefore - now, 0));
    const shortest = Math.min(...waits);
    if (delay > 0) error.metadata.retry_after_ms = String(Math.round(shortest));
    if (at !== this.#current || !(error.retriable || error instanceof UnavailableError)) return;
    const next = waits.indexOf(shortest, at + 1);
    this.#current = next < 0 ? waits.indexOf(shortest) : next;
  }

  close() {
    for (const node of this.#nodes) node.close();
  }
}

/**
 * The milliseconds of a Retry-After header, which has seconds or a date; 0 if it has neither.
 * @param {string} retryAfter
 */
function delayOf(retryAfter) {
  const delay = /^\d+$/.test(retryAfter) ? 1000 * Number(retryAfter) : Date.parse(retryAfter) - Date.now();
  return Math.min(delay || 0, LONGEST_RETRY_AFTER_MS);
}

class Endpoint {
  /** The end of its Retry-After, by performance.now. */
  notBefore = 0;
  #url;
  #target;
  #prefix;
  #secure;
  #calls;
  /** For receives, which take no slot. */
  #polls;

  /** @param {string} url @param {(() => import("node:tls").SecureContext) | undefined} secureContext */
  constructor(url, secureContext) {
    const parsed = new URL(url);
    const { hostname, port, auth } = urlToHttpOptions(parsed);
    this.#target = { hostname, port, auth, method: "POST" };
    this.#prefix = `${parsed.pathname.replace(/\/$/, "")}/v1/`;
    this.#url = parsed.origin + parsed.pathname.replace(/\/$/, "");
    this.#secure = parsed.protocol === "https:";
    this.#calls = this.#agent(MAX_CONNECTIONS, secureContext);
    this.#polls = this.#agent(Infinity, secureContext);
  }

  /** @param {number} maxSockets @param {(() => import("node:tls").SecureContext) | undefined} secureContext */
  #agent(maxSockets, secureContext) {
    const agent = new (this.#secure ? https : http).Agent({ keepAlive: true, maxSockets });
    if (!this.#secure || !secureContext) return agent;
    // This also does without resumed sessions, which would keep the certificate from before a renewal.
    const createConnection = (/** @type {object} */ options) => connect({ ...options, secureContext: secureContext() });
    return Object.assign(agent, { createConnection });
  }

  /** Closes the idle connections. */
  close() {
    for (const agent of [this.#calls, this.#polls]) {
      for (const socket of Object.values(agent.freeSockets).flat()) socket?.destroy();
    }
  }

  /** @param {string} path @param {string} body @param {http.OutgoingHttpHeaders} headers @param {number} timeout */
  async post(path, body, headers, timeout) {
    const agent = path === "deliveries/receive" ? this.#polls : this.#calls;
    const request = (this.#secure ? https : http).request({ ...this.#target, path: this.#prefix + path, agent, headers });
    const deadline = new Deadline(request);
    let sent = false;
    request.on("socket", (socket) => {
      const end = performance.now() + timeout;
      const connected = () => {
        sent = true;
        deadline.set(Math.max(end - performance.now(), SHORTEST_WAIT_MS));
      };
      if (!socket.connecting) return connected();
      deadline.set(Math.min(timeout, ATTEMPT_MS));
      socket.once(this.#secure ? "secureConnect" : "connect", connected);
    });
    let response;
    try {
      response = await exchange(request, body);
    } catch (error) {
      this.close(); // the others are as old
      const { code = "", message } = /** @type {NodeJS.ErrnoException} */ (error);
      if (code.startsWith("HPE_")) throw new GatewayError(`${this.#url} speaks no HTTP/1: a node does so on port 7480`);
      const reason = !sent && /CERT|VERIFY/.test(code) ? "TLS" : "UNREACHABLE";
      throw new UnavailableError(`no answer from ${this.#url}: ${message || code}`, { reason, maybeApplied: sent });
    } finally {
      deadline.clear();
    }
    return { url: this.#url, ...response };
  }
}

/** Destroys a request that takes too long. */
class Deadline {
  #request;
  /** @type {NodeJS.Timeout | undefined} */
  #timer;
  /** @type {NodeJS.Immediate | undefined} */
  #lastChance;

  /** @param {http.ClientRequest} request */
  constructor(request) {
    this.#request = request;
  }

  /** @param {number} timeout */
  set(timeout) {
    this.clear();
    // If the program has blocked its event loop, the answer may be there and unread. An immediate runs after the read.
    this.#timer = setTimeout(() => {
      this.#lastChance = setImmediate(() => this.#request.destroy(new Error("timed out")));
    }, Math.min(timeout, LONGEST_TIMER_MS));
  }

  clear() {
    clearTimeout(this.#timer);
    clearImmediate(this.#lastChance);
  }
}

/**
 * @param {http.ClientRequest} request @param {string} body
 * @returns {Promise<{status: number, retryAfter?: string, text: string}>}
 */
function exchange(request, body) {
  return new Promise((resolve, reject) => {
    request.on("error", reject).on("response", (response) => {
      /** @type {Buffer[]} */
      const chunks = [];
      response.on("error", reject).on("data", (chunk) => chunks.push(chunk));
      response.on("end", () => resolve({
        status: response.statusCode ?? 0,
        retryAfter: response.headers["retry-after"],
        text: Buffer.concat(chunks).toString(),
      }));
    }).end(body);
  });
}

/**
 * The JSON of a response, or its error.
 * @param {string} url @param {number} status @param {string} text @returns {Json}
 */
function readAnswer(url, status, text) {
  let answer;
  try {
    answer = JSON.parse(text);
  } catch {
    // Reported below.
  }
  if (isObject(answer)) {
    if (status === 200) return answer;
    const details = Array.isArray(answer.details) ? answer.details : [];
    const info = details.find((detail) => detail?.reason && (detail.domain ?? "carillon") === "carillon");
    if (info) throw errorOf(answer.message ?? "", { reason: info.reason, metadata: info.metadata, status });
  }
  const shown = JSON.stringify(text.slice(0, 300).replace(/\s+/g, " ").trim());
  throw new GatewayError(`HTTP ${status} from ${url}: ${shown}`, { status, maybeApplied: status === 200 || status >= 500 });
}

module.exports = { Transport, ATTEMPT_MS, SHORTEST_WAIT_MS };
