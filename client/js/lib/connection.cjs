// How a cluster is reached: its nodes, TLS and the token.
"use strict";

const { existsSync, readFileSync } = require("node:fs");
const { join, resolve } = require("node:path");
const process = require("node:process");
const { createSecureContext } = require("node:tls");
const { invalid } = require("./errors.cjs");

/**
 * @typedef {object} Cluster Plain data, so a worker's thread can have a copy.
 * @property {string[]} urls
 * @property {string} tls
 */

/** @param {string | string[]} url @param {string} tls @returns {Cluster} */
function clusterOf(url, tls) {
  const urls = String(url).split(",").map((text) => {
    const one = text.trim();
    const full = (one.includes("://") ? one : `${tls ? "https" : "http"}://${one}`).replace(/\/+$/, "");
    if (!/^https?:\/\/./.test(full) || !canParse(full)) {
      throw new TypeError(`invalid url "${one}": expected a node's HTTP address, such as http://127.0.0.1:7480`);
    }
    return full;
  });
  if (tls && !existsSync(join(tls, "ca.crt"))) {
    throw new TypeError(`invalid tls "${tls}": expected a directory with ca.crt`);
  }
  return { urls, tls: tls && resolve(tls) };
}

/** @param {string} url */
function canParse(url) {
  try {
    return Boolean(new URL(url));
  } catch {
    return false;
  }
}

/**
 * Reads a directory with ca.crt, and perhaps tls.crt and tls.key. Each new connection sees the files as they are then.
 * @param {string} folder
 */
function tlsFiles(folder) {
  const load = () => {
    const ca = readFileSync(join(folder, "ca.crt"));
    if (!existsSync(join(folder, "tls.crt"))) return createSecureContext({ ca });
    const [cert, key] = ["tls.crt", "tls.key"].map((name) => readFileSync(join(folder, name)));
    return createSecureContext({ ca, cert, key });
  };
  let context = load();
  return () => {
    try {
      context = load();
    } catch {
      // A renewal is half written: the old files serve until the next connection.
    }
    return context;
  };
}

/**
 * Reads a token from a file that may change. While the file is being replaced, the last token serves.
 * @param {string} file
 */
function tokenFile(file) {
  const path = resolve(file);
  let token = "";
  const read = () => {
    try {
      token = readFileSync(path, "utf8").trim() || token;
    } catch {
      // The last token serves.
    }
    return token;
  };
  if (!read()) throw invalid("tokenFile", file, "expected a readable file with a token");
  return read;
}

/**
 * The header for a token. An error does not repeat the token, which is a secret.
 * @param {unknown} token
 */
function authorization(token) {
  if (typeof token !== "string" || /[^ -~]/.test(token.trim())) {
    throw invalid("token", `a ${typeof token}`, "expected a string of printable ASCII characters");
  }
  return token.trim() ? { Authorization: `Bearer ${token.trim()}` } : {};
}

/**
 * Programs that set $HTTP_PROXY for other hosts rely on direct connections, so the SDK warns and does not follow it.
 * @param {Cluster} cluster
 */
function proxyWarnings({ urls }) {
  const { env } = process;
  const exempt = (env.no_proxy || env.NO_PROXY || "").toLowerCase().split(/[\s,]+/).filter(Boolean);
  return urls.flatMap((url) => {
    const { protocol, hostname } = new URL(url);
    const lowerCase = protocol.replace(":", "_proxy");
    const variable = [lowerCase, lowerCase.toUpperCase()].find((name) => env[name]);
    const isLoopback = /^(localhost|127\.[\d.]+|\[::1\])$/.test(hostname);
    const isExempt = exempt.some((name) => name === "*" || `.${hostname}`.endsWith(name.replace(/^\.*/, ".")));
    if (!variable || isExempt || isLoopback) return [];
    return [`$${variable} is ignored, and ${hostname} is reached directly; add it to $NO_PROXY to confirm that`];
  });
}

module.exports = { clusterOf, proxyWarnings, tlsFiles, tokenFile, authorization };
