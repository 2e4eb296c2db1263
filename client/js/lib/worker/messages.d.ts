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
  extendFor: number;
  drainTimeout: number;
}

/** The end of one handler. Without a nack it has succeeded. */
export interface Finished {
  token: string;
  nack?: Json;
  note?: string;
}

export type ToPump =
  | { kind: "finished"; handlers: Finished[] }
  | { kind: "extended"; token: string; lease: number }
  | { kind: "token"; token?: string; error?: string }
  | { kind: "stop" };

export type FromPump =
  | { kind: "deliveries"; deliveries: Json[] }
  | { kind: "abort"; token: string; why: string }
  | { kind: "needToken" }
  | { kind: "warn"; message: string; detail: string }
  | { kind: "ended"; error?: ErrorDetails & { message: string } };
