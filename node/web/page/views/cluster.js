// Nodes, shards, leaders, clocks and moves.

import { call } from "../api.js";
import { h, live } from "../dom.js";
import { byteSize, count, counted, gibibytes, span } from "../format.js";
import { badge, card, heading, table } from "../parts.js";

/** @typedef {import("../api.js").Json} Json */

export default function cluster() {
  return [heading("Cluster", "Each shard has replicas on several nodes. The shard's leader fires its timers."), live(async () => {
    const [status, { nodes }] = await Promise.all([call("cluster/status"), call("cluster/vitals")]);
    if (!status.shards) return health(status, nodes);
    const [{ members }, { shards }] = await Promise.all([call("cluster/members"), call("cluster/shards")]);
    const ids = members.map((/** @type {Json} */ m) => m.id);
    return [
      health(status, nodes),
      card("Nodes", survival(status.survives), nodeTable(members, nodes)),
      card("Shards", h("div.shards", {}, shards.map((/** @type {Json} */ s) => shardTile(s, ids.indexOf(s.leader))))),
      card("Replica moves", table(status.moves ?? [], {
        Group: ({ shard = 0 }) => (shard >= 0 ? `shard ${shard}` : shard === -1 ? "metadata group" : "the cluster"),
        From: (m) => m.from?.join(", "),
        To: (m) => m.to?.join(", "),
        "Next step": (m) => m.reason,
      }, "No replicas are moving.")),
    ];
  })];
}

/**
 * Ready, or why not.
 * @param {Json} status @param {Json[]} vitals
 */
export function health(status, vitals) {
  const shardsOf = new Map();
  for (const { node, shard = 0, reason } of status.troubles ?? []) {
    const key = `${node}: ${reason}`;
    shardsOf.set(key, (shardsOf.get(key) ?? 0) + Number(shard >= 0));
  }
  const reasons = [
    ...[...shardsOf].map(([text, n]) => (n ? `${text} (${n} of ${status.shards} shards)` : text)),
    ...(status.deadNodes ?? []).map((/** @type {Json} */ dead) => `${dead.node} ${dead.reason}`),
    ...vitals.filter((v) => v.notReady).map((v) => `${v.node} is not ready: ${v.notReady}`),
    ...(status.notReady ? [status.notReady] : []),
  ];
  const [tone, verdict] = !status.ready ? ["bad", "Not ready"] : reasons.length ? ["warn", "Ready, with problems"] : ["good", "Ready"];
  const atLeast = status.shardsWithLeader < status.shards ? "at least " : "";
  return h(`section.health.${tone}`, {}, h("strong", { role: "status" }, verdict),
    h("span", {}, `${count(status.membersAlive)} of ${count(status.members)} nodes alive · ${count(status.shardsWithLeader)} of ${count(status.shards)} shards with a leader · `,
      `${count(status.copiesWhole)} of ${count(status.copies)} replicas in sync`,
      status.shardsWithLeader > 0 &&
        ` · all namespaces: ${atLeast}${counted(status.pending, "timer")}, ${count(status.overdue)} overdue`,
      status.storage?.onDisk && ` · ${counted(status.storage.onDisk, "timer")} on disk`),
    h("ul", {}, reasons.map((reason) => h("li", {}, reason))));
}

/** @param {Json | undefined} survives */
function survival(survives) {
  return survives && h("p", {}, `Survives ${survives.summary}`, survives.reason && `: ${survives.reason}`, ".");
}

/** @param {Json[]} members @param {Json[]} vitals */
function nodeTable(members, vitals) {
  return table(members.map((m, i) => ({ ...m, i, vitals: vitals.find((v) => v.node === m.id) })), {
    Node: (m) => h("b", {}, h(`i.s${m.i % 6}`), m.id),
    State: (m) => (!m.alive ? badge("down", "bad") : m.troubles ? badge("has problems", "warn") : m.drained ? badge("drained") : badge("alive", "good")),
    Domain: (m) => m.failureDomain,
    Address: (m) => h("code", {}, m.clientAddr),
    Version: (m) => m.version,
    "#Shards led": (m) => count(m.leads),
    "#Replicas": (m) => count(m.replicas),
    "#Clock offset": (m) => m.vitals && span(m.vitals.clockOffset),
    "#In memory": (m) => m.storage && count(m.storage.inMemory),
    "#On disk": (m) => m.storage && onDisk(m.storage),
    "#Disk free": (m) => m.vitals && gibibytes(m.vitals.diskFreeBytes),
  });
}

/** @param {Json} storage */
function onDisk({ onDisk: timers, diskBytes }) {
  return [count(timers), timers && h("small.block", {}, byteSize(diskBytes))];
}

/** @param {Json} shard @param {number} place of its leader among the nodes */
function shardTile({ id = 0, leader, replicas = [], pending, epoch, firing }, place) {
  return h(`div.${firing ? `s${place % 6}` : "bad"}`, {}, h("small", {}, `shard ${id}`, epoch && ` · epoch ${count(epoch)}`),
    h("span", {}, h("b", {}, leader ?? "no leader"), " ", h("small", {}, replicas.filter((/** @type {string} */ node) => node !== leader).join(" "))),
    h("small", {}, firing ? `${count(pending)} pending` : "not firing"));
}
