// What the two sides of a worker tell each other.

import type { ErrorDetails, Json } from "../api.js";

export interface PumpSettings {
  cluster: { urls: string[]; tls: string };
  /** Without it the pump asks for one before each call. */
  token?: string;
  namespace: string;
  timeout: number;
  queues: string[];
  concurrency: number;
  timeLimit: number;
  extendFor: number;
  drainTimeout: number;
  healthFile?: string;
}

/** The end of one handler. Without a nack it has succeeded. */
export interface Finished {
  token: string;
  nack?: Json;
  note?: string;
}

/** Of Client.extend: before its call the lease that it asks for, and after the call the end that it has got. */
export interface Extension {
  lease?: number;
  leaseEnd?: string;
}

export type ToPump =
  | { kind: "finished"; handlers: Finished[] }
  | { kind: "started"; token: string }
  | ({ kind: "extended"; token: string } & Extension)
  | { kind: "token"; token?: string; error?: string }
  | { kind: "stop" };

export type FromPump =
  | { kind: "deliveries"; deliveries: Json[] }
  | { kind: "abort"; token: string; why: string }
  | { kind: "stuck"; ids: string[] }
  | { kind: "needToken" }
  | { kind: "warn"; message: string; detail: string }
  | { kind: "ended"; error?: ErrorDetails & { message: string } };
