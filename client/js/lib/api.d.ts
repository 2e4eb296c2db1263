// The public types of the SDK. models.d.ts, which is generated from the contract, has those of the answers.

import type * as models from "./models.js";

export type { models };
export type { Calendar, ErrorGroup, Job, JobPlan, Queue, Run } from "./models.js";

/** A duration: "1h30m", or a number of milliseconds. */
export type Span = string | number;
/** An instant: a Date, Unix time as Date.now() gives it, "2030-01-31 08:00 Europe/Berlin", or a time from now: "2h". */
export type Instant = string | Date | number;
/** Dates as "2030-05-01", ranges as "2030-08-01..2030-08-15", and names of calendars. */
export type Days = string | string[];
export type Json = Record<string, any>;
export type State = "pending" | "firing" | "paused" | "fired" | "cancelled" | "dead" | "expired";
/** cancelled: no delivery starts afterwards. firing: one had started, and no further one starts. fired: it was acked. */
export type CancelOutcome = "cancelled" | "firing" | "fired";

/** url, token, namespace and tls default to $CARILLON_URL, $CARILLON_TOKEN and so on. */
export interface Options {
  /** The HTTP ports of one or several nodes. */
  url?: string | string[] | undefined;
  /** A function is called before each request, so it should return a cached token. */
  token?: string | (() => string | Promise<string>) | undefined;
  /** A file with the token. It may change. */
  tokenFile?: string | undefined;
  namespace?: string | undefined;
  /** A directory with ca.crt, and perhaps tls.crt and tls.key. It is read for each connection. */
  tls?: string | undefined;
  /** The deadline of a call, waits included: 30 s. Until then it is retried, node by node and under one request ID. */
  timeout?: Span | undefined;
  /** Gets the server's warnings and a worker's log lines; console.warn by default. */
  warn?: ((message: string, error: unknown) => void) | undefined;
}

export interface WriteOptions {
  /** Only if this is the timer's revision. */
  expectedRevision?: number | undefined;
  /** Makes a call that the program repeats have the effect of one. The client's own retries need none. */
  requestId?: string | undefined;
}

/** When a recurring timer is due: by every, cron or period. */
export interface Rule {
  every?: Span | undefined;
  cron?: string | undefined;
  /** The system for which cron was written. */
  dialect?: "cron" | "spring" | "quartz" | "aws" | undefined;
  /** By the calendar, at the same local time: "3d", "2w", "1mo", "1y". */
  period?: string | undefined;
  /** The IANA time zone of cron, period and except, and of each time that names none. */
  zone?: string | undefined;
  /** Counts every from the ack of the delivery before. */
  fixedDelay?: boolean | undefined;
  except?: Days | undefined;
  start?: Instant | undefined;
  end?: Instant | undefined;
}

/** The options of "carillon schedule". A timer needs after, at or a rule, and a queue or a webhook. */
export interface NewTimer extends Rule, WriteOptions {
  after?: Span | undefined;
  /** The same as after. */
  in?: Span | undefined;
  at?: Instant | undefined;
  queue?: string | undefined;
  webhook?: string | undefined;
  /** A text, a Uint8Array, or anything else as JSON. */
  payload?: unknown;
  /** The same as payload. */
  data?: unknown;
  contentType?: string | undefined;
  labels?: Record<string, string> | undefined;
  headers?: Record<string, string> | undefined;
  /** Ends a recurring timer after so many runs. */
  count?: number | undefined;
  /** Which of the due times are fired that passed while nobody could fire or take them. */
  misfire?: "one" | "none" | "all" | undefined;
  /** With misfire "all": how many. */
  catchUp?: number | undefined;
  /** Drops due times that are later than this. */
  maxLate?: Span | undefined;
  /** What becomes of a due time while the delivery before is not settled. */
  overlap?: "skip" | "one" | "allow" | undefined;
  /** How long a delivery may go without an ack or nack: 30 s. A worker extends it while the handler runs. */
  lease?: Span | undefined;
  /** The wait before the second attempt: 1 s. */
  backoff?: Span | undefined;
  maxBackoff?: Span | undefined;
  multiplier?: number | undefined;
  /** After so many attempts the timer becomes a dead letter. Without it there is no limit. */
  maxAttempts?: number | undefined;
  /** Lets the server place each due time where the fewest timers are, at most so much later. */
  window?: Span | undefined;
  /** The instant after which a delivery is of no use. */
  expires?: Instant | undefined;
  /** Never twice, but lost if its worker fails. */
  atMostOnce?: boolean | undefined;
  /** 0 to 9; a higher one goes first. */
  priority?: number | undefined;
  /** The key whose limits in the queue it shares with other timers. */
  key?: string | undefined;
  /** How many runs that have ended are kept for Client.runs: up to 100. */
  keepRuns?: number | undefined;
  /** The timer is missed if no run has succeeded so long after a due time. */
  succeedWithin?: Span | undefined;
  /** The queue or URL that gets the notices about this timer. "none" turns off the namespace's default. */
  notify?: string | undefined;
  ifExists?: "fail" | "replace" | "keep" | undefined;
  /** Fields of the contract's Timer, under the contract's names. */
  fields?: Json | undefined;
}

/**
 * A NewTimer that does not compile if it certainly has no target, or has both after and at. What only may be wrong, such as
 * a variable of the type NewTimer, is left to the check at run time. The compiler infers the parameters.
 */
type Checked<Target, After, At, Keys extends PropertyKey> = NewTimer & (
  | Inferred<Target, After, At, Keys>
  | (HasTarget<Target, Keys> & OneDueTime<After, At>)
);
/** Always never: its other branch only shows the compiler where to infer the parameters from. */
type Inferred<Target, After, At, Keys extends PropertyKey> = [Target] extends [unknown] ? never :
  | { queue?: Target; webhook?: Target }
  | { after: After; at: At }
  | { [Key in Keys]?: unknown };
type HasTarget<Target, Keys> = [Target] extends [never]
  ? "fields" extends Keys ? unknown : { "a timer needs a queue or a webhook": never }
  : unknown;
type OneDueTime<After, At> = undefined extends After | At ? unknown : { "a timer takes after or at, not both": never };

export interface TouchOptions {
  /** Fire at the latest so long after the first touch. */
  maxWait?: Span | undefined;
  /** Whose payload and settings count: those of the last touch by default. */
  keep?: "first" | "last" | undefined;
  keepFirst?: boolean | undefined;
  /** How late the timer may be after a change of leader. */
  slack?: Span | undefined;
}

export interface Scheduled extends Omit<models.ScheduleResponse, "due" | "effect"> {
  due: Date;
  /** Of touch and apply. */
  effect?: Exclude<models.Effect, ""> | undefined;
}

export interface Payload {
  payload: Uint8Array;
  text: string;
  json: <T = any>() => T;
}

export interface Content extends Payload {
  id: string;
  queue: string;
  contentType: string;
  headers: Record<string, string>;
  labels: Record<string, string>;
}

export interface Timer extends Content {
  state: State;
  due?: Date;
  revision: number;
  failedAttempts: number;
  lastError: string;
  /** Where lastError was thrown, the innermost frame first. */
  lastErrorFrames: string[];
  /** An attempt has failed, and the next is awaited or under way. */
  retrying: boolean;
  /** The timer is retrying, or no run has succeeded since one failed. */
  failing: boolean;
  /** Set from when succeedWithin has passed until the next success. */
  missed?: models.Missed | undefined;
  /** The failed attempts since the last success, over all runs. */
  failuresInARow: number;
  /** When a run was last acked; kept of a recurring timer, and with keepRuns, succeedWithin or notify. */
  lastSuccess?: Date | undefined;
  /** When an attempt last failed. */
  lastFailure?: Date | undefined;
  /** The error of lastFailure. Unlike lastError, it outlasts its run. */
  lastFailureError: string;
  /** All fields of the contract, such as details.timer.repeat and details.recentOutcomes. */
  details: models.TimerStatus;
  /** The same as the server sent them. */
  raw: Json;
}

/** One attempt to hand a timer to a consumer. For one timer (epoch, revision, attempt) only grows. */
export interface Delivery extends Content {
  namespace: string;
  due: Date;
  epoch: number;
  revision: number;
  attempt: number;
  /** True if a failure of this attempt sends the timer to the dead letters. */
  last: boolean;
  token: string;
  /** The same for all attempts of one run of a timer, and different for every other run. */
  dedupKey: string;
  atMostOnce: boolean;
  /** True if the timer keeps its runs. What the handler returns then becomes the run's note. */
  wantsNote?: boolean;
  /** Aborts when timeLimit or drainTimeout is over, and when the worker learns that the lease is lost. */
  readonly signal: AbortSignal;
}

export interface DeadLetter extends Content {
  /** Names the dead letter for redrive and purge. */
  key: string;
  reason: "attempts" | "refused";
  lastError: string;
  /** Where lastError was thrown, the innermost frame first. */
  lastErrorFrames: string[];
  attempts: number;
  died: Date;
  details: models.DeadLetter;
}

/** Chooses dead letters. All that is given must match. */
export interface DeadLetterFilter {
  queue?: string | undefined;
  /** A text that the timer's ID or the last error contains, in upper or lower case. */
  search?: string | undefined;
  /** The name of a group of errorGroups. */
  errorGroup?: string | undefined;
}

/** Keys of dead letters, or all that match a filter. */
export type DeadLetterSelection = string[] | ({ all: true } & DeadLetterFilter);

export interface DeadLetterResult {
  count: number;
  /** The dead letters that stay, each with the reason. */
  failed: models.LetterError[];
}

/** Chooses timers. All that is given must match. */
export interface Filter {
  prefix?: string | undefined;
  queue?: string | undefined;
  labels?: Record<string, string> | undefined;
  states?: State[] | undefined;
  dueFrom?: Instant | undefined;
  dueBefore?: Instant | undefined;
  /** A text that the ID contains, in upper or lower case. */
  search?: string | undefined;
  /** Only the timers that are failing, missed or recurring; with failing and missed, either. False is as if not given. */
  failing?: boolean | undefined;
  missed?: boolean | undefined;
  recurring?: boolean | undefined;
}

/** Chooses finished timers. "-12h" is twelve hours ago. */
export interface FinishedFilter extends Pick<Filter, "prefix" | "search" | "queue"> {
  /** "succeeded" means "fired", and "failed" means "dead". */
  states?: (State | "succeeded" | "failed")[] | undefined;
  finishedFrom?: Instant | undefined;
  finishedBefore?: Instant | undefined;
}

export type JobAction = "cancel" | "pause" | "resume" | "move" | "fire" | "redrive";

export interface JobOptions extends Filter {
  /** All timers of the namespace. */
  all?: boolean;
  /** Of a move: how much later, or earlier if it is negative. */
  by?: Span;
  /** Of a move: the new due time of all. */
  to?: Instant;
}

/**
 * Deals with one delivery. A return acks it; a throw has it tried again. What it returns is awaited. If the timer keeps its
 * runs, a result that is a text or plain JSON data becomes the run's note.
 */
export type Handler = (delivery: Delivery) => unknown;

/** Surrounds a handler. It returns or awaits next(), which runs the handler and settles with its result or its error. */
export type Middleware = (delivery: Delivery, next: () => Promise<unknown>) => unknown;

export interface WorkerOptions {
  /** How many handlers run at once: 16. The worker takes no more deliveries than it can start. */
  concurrency?: number | undefined;
  /** A handler that runs for longer has failed, and its signal is aborted. Without it there is no limit. */
  timeLimit?: Span | undefined;
  /** For how long a running handler's lease is extended: an hour more than timeLimit. 0 is never, and Infinity always. */
  extendFor?: Span | undefined;
  /** How long handlers may go on after a stop. Without it they may take as long as they need. */
  drainTimeout?: Span | undefined;
  /** A file that is touched each second while no handler is stuck, for a probe outside the process. */
  healthFile?: string | undefined;
  /** The first is the outermost. */
  middleware?: readonly Middleware[] | undefined;
}

export interface Worker {
  /** False after a stop, and after an error that cannot heal. */
  readonly running: boolean;
  /** The IDs of the timers whose handlers go on after their time limit, or after extendFor and their lease. */
  readonly stuck: readonly string[];
  /** For a liveness probe: the worker is running, and no handler is stuck. */
  readonly healthy: boolean;
  /** Settles at the worker's end, with the error that ended it. */
  readonly done: Promise<void>;
  /** Takes no more deliveries, and resolves when the handlers have ended and their acks are sent. */
  stop(): Promise<void>;
}

export class Client {
  /** The options, or the url alone. */
  constructor(options?: Options | string);
  namespace: string;
  /** Closes the idle connections. They do not keep a process alive. */
  close(): void;

  schedule<Target = never, After = undefined, At = undefined, Keys extends PropertyKey = string>(
    id: string, timer: Checked<Target, After, At, Keys>,
  ): Promise<Scheduled>;
  /** Makes a timer, or moves it to `after` from now: for idle time-outs and debounce. */
  touch<Target = never, After = undefined, At = undefined, Keys extends PropertyKey = string>(
    id: string, timer: Checked<Target, After, At, Keys> & TouchOptions,
  ): Promise<Scheduled>;
  /** Declares a recurring timer: it changes what differs, or with `plan` nothing. */
  apply<Target = never, After = undefined, At = undefined, Keys extends PropertyKey = string>(
    id: string, timer: Checked<Target, After, At, Keys> & { plan?: boolean | undefined },
  ): Promise<Scheduled>;
  /** Moves a pending timer to another due time. Everything else stays. */
  reschedule(
    id: string, options: WriteOptions & { after?: Span; at?: Instant; zone?: string },
  ): Promise<models.RescheduleResponse>;
  /** Keeps a timer from firing until resume. With `freeze` the time that is left stays, else the due time. */
  pause(id: string, options?: WriteOptions & { freeze?: boolean }): Promise<models.PauseResponse>;
  resume(id: string, options?: WriteOptions): Promise<models.ResumeResponse>;
  /** Makes a pending timer due at once. A recurring timer fires once more, and keeps its schedule. */
  fire(id: string, options?: WriteOptions): Promise<models.FireNowResponse>;
  /** Resolves to true if the timer will never be delivered, and to false if it is unknown or was already delivered. */
  cancel(id: string, options?: WriteOptions): Promise<boolean>;
  /** Cancels a timer, and says how far it had come. Rejects with NotFoundError. */
  cancelOutcome(id: string, options?: WriteOptions): Promise<CancelOutcome>;
  /** The timer, also one that has finished lately; null if it is not known. */
  get(id: string): Promise<Timer | null>;
  /** The history of a timer: accepted, due, delivered, each failed attempt, and why it was late. */
  explain(id: string): Promise<{ timer: Timer; events: models.Event[] }>;
  /** The runs of a timer, newest first: the one that is due or under way, and those that keepRuns has kept. */
  runs(id: string): Promise<models.Run[]>;

  /** The timers that are not finished, by ID unless `sort` says otherwise. Pages are fetched as they are needed. */
  list(filter?: Filter & { sort?: "id" | "due" | undefined }): AsyncGenerator<Timer>;
  /** The finished timers that a namespace with a retention keeps, newest first. */
  finished(filter?: FinishedFilter): AsyncGenerator<Timer>;
  /** Counts what list would list. */
  count(filter?: Filter): Promise<number>;
  /** The next due times of a rule: 10 unless `count` says otherwise. Nothing is scheduled. */
  preview(rule: Rule & { from?: Instant; count?: number }): Promise<models.PreviewResponse>;
  /** Counts what falls due in the client's namespace, for each step of "1s", "1m" or "1h". */
  forecast(options?: { queue?: string; from?: Instant; step?: Span; steps?: number }): Promise<models.ForecastResponse>;
  /** Schedules any number of timers. Each has its own result, in their order. */
  scheduleBatch(timers: Iterable<NewTimer & { id: string }>): Promise<(Scheduled | CarillonError)[]>;
  /** Schedules all timers or none. Their IDs must share a hash tag. An error's metadata.item is the index of its timer. */
  scheduleAtomic(timers: Iterable<NewTimer & { id: string }>): Promise<Scheduled[]>;
  /** Cancels any number of timers. Each has its own result, in their order. */
  cancelBatch(ids: Iterable<string>): Promise<(CancelOutcome | CarillonError)[]>;
  /** Cancels all timers or none. Their IDs must share a hash tag. A timer that is not known fails the call. */
  cancelAtomic(ids: Iterable<string>): Promise<CancelOutcome[]>;

  /**
   * Calls the handler for each delivery. It goes on through outages until the signal is aborted or, without one, SIGINT or
   * SIGTERM comes. Then it takes no more, and resolves when the handlers have ended and their acks are sent.
   */
  work(queues: string | string[], handler: Handler, options?: WorkerOptions & { signal?: AbortSignal }): Promise<void>;
  /** As work, but it returns at once and leaves signals alone. */
  worker(queues: string | string[], handler: Handler, options?: WorkerOptions): Worker;
  /** Gives a delivery more time, from now on. False says that it is no longer this worker's. */
  extend(delivery: Delivery, lease?: Span): Promise<boolean>;

  /** The queues that have timers, workers or settings, by name. */
  queues(): AsyncGenerator<models.Queue>;
  /** The workers that are connected to the cluster, by queue and name. */
  listWorkers(options?: { queue?: string }): Promise<models.ListWorkersResponse>;
  /** Changes the limits that are given; 0 or "0" takes one away. A rate is written as "5/s" or "1/10m". */
  setQueue(queue: string, limits: models.QueueSettings): Promise<models.Queue>;
  /** Has nothing delivered from a queue, for a time or until resumeQueue. New timers are accepted. */
  pauseQueue(queue: string, options?: { for?: Span }): Promise<models.Queue>;
  resumeQueue(queue: string): Promise<models.Queue>;
  /** The timers whose last attempt failed, or that a handler refused. */
  deadLetters(options?: DeadLetterFilter & { newestFirst?: boolean | undefined }): AsyncGenerator<DeadLetter>;
  /** Counts dead letters by their errors: the 100 largest groups. */
  errorGroups(options?: Omit<DeadLetterFilter, "errorGroup">): Promise<models.ErrorGroup[]>;
  /** Makes dead letters timers again, due at once. */
  redrive(which: DeadLetterSelection): Promise<DeadLetterResult>;
  /** Throws dead letters away. */
  purge(which: DeadLetterSelection): Promise<DeadLetterResult>;

  calendars(): Promise<models.Calendar[]>;
  /** Makes or replaces a calendar, from days and the text of an iCalendar file. only and skip choose its events. */
  setCalendar(
    name: string, content: { days?: Days; ical?: string; only?: string[]; skip?: string[] },
  ): Promise<models.Calendar>;
  deleteCalendar(name: string): Promise<models.Calendar>;

  /** The jobs that run, or ended within the last hour, oldest first. */
  jobs(): Promise<models.Job[]>;
  /** Says how many timers startJob would change, and which of them is due first. */
  planJob(action: JobAction, options: JobOptions): Promise<models.JobPlan>;
  /** Begins to change all timers that match. The job runs in the cluster. */
  startJob(action: JobAction, options: JobOptions & { requestId?: string }): Promise<models.Job>;
  /** Waits until a job, or its undo, has ended. */
  waitJob(name: string, options?: { timeout?: Span }): Promise<models.Job>;
  stopJob(name: string): Promise<models.Job>;
  /** Begins to take back what a job has done, up to an hour after its end. */
  undoJob(name: string): Promise<models.Job>;

  /** The time by which the timers of the namespace go: the test clock, or the node's real time. */
  now(): Promise<Date>;
  /**
   * Moves a test clock on, by a duration or to an instant, and resolves when workers have settled all that fell due on the
   * way. If the clock cannot move for `timeout`, StillWaitingError names the timer that it waits for.
   */
  advanceClock(target: Span | Date, options?: { timeout?: Span }): Promise<Date>;

  /**
   * Makes any call of /openapi.json, as call("cluster/status"), and returns its JSON. The client's namespace and a request ID
   * are filled in wherever the request has none.
   */
  call(path: string, request?: Json): Promise<Json>;
}

/** A verified post. The signature covers the payload and dedupKey; the other fields come from unsigned headers. */
export interface Webhook extends Payload {
  /** The same for all attempts of one run of a timer. */
  dedupKey: string;
  id: string;
  namespace: string;
  due: Date | undefined;
  attempt: number;
}

/**
 * Checks the signature and the age of a post, and throws WebhookVerificationError if either is wrong.
 * @param secret "whsec_...", or an array of them while they are changed.
 * @param body The request's, exactly as it came.
 */
export function verifyWebhook(
  secret: string | string[],
  headers: Record<string, string | string[] | undefined> | { get(name: string): string | null | undefined },
  body: string | Uint8Array | ArrayBuffer,
  options?: { tolerance?: Span; now?: Date | number },
): Webhook;

/** A change in how a timer's runs are going. namespace, id and queue are those of that timer. */
export interface Notice {
  /** Each of the first three comes once, until a success brings the last. */
  kind: "failing" | "dead" | "missed" | "recovered";
  /** A sentence for people. */
  text: string;
  namespace: string;
  id: string;
  queue: string;
  at: Date;
  /** due and attempts are those of the run that caused the change. */
  due: Date | undefined;
  attempts: number;
  /** In "recovered", this, lastSuccess and error are those from before the success. */
  failuresInARow: number;
  lastSuccess: Date | undefined;
  /** The beginning of the last error, if failuresInARow is not 0. */
  error: string;
  /** Why a run was missed. */
  reason: string;
  /** The ID of an earlier notice of this kind that nobody had acked, and that was cancelled for this one. */
  replaces: string;
}

/** Reads the payload of a Delivery or a Webhook. It throws InvalidArgumentError if that is not a notice. */
export function parseNotice(payload: string | Uint8Array): Notice;

/** A connection on which a transaction has begun, such as a client of node-postgres. A pool is none. */
export interface Transaction {
  query(sql: string, values: string[]): Promise<unknown>;
}

export interface OutboxOptions {
  /** It defaults to $CARILLON_NAMESPACE, and then to the default of the database. */
  namespace?: string | undefined;
}

/**
 * Schedules and cancels timers in a PostgreSQL transaction. An operation takes effect if and only if the transaction
 * commits. No Client is needed: "carillon outbox" relays the operations.
 */
export class Outbox {
  constructor(transaction: Transaction, options?: OutboxOptions);
  /** Unless ifExists says otherwise, it replaces a pending timer with the ID. requestId is not allowed. */
  schedule<Target = never, After = undefined, At = undefined, Keys extends PropertyKey = string>(
    id: string, timer: Checked<Target, After, At, Keys>,
  ): Promise<void>;
  /** Makes a timer, or moves it to after from now. */
  touch<Target = never, After = undefined, At = undefined, Keys extends PropertyKey = string>(
    id: string, timer: Checked<Target, After, At, Keys> & TouchOptions,
  ): Promise<void>;
  /** Cancels a timer, if it is still pending when the operation arrives. */
  cancel(id: string): Promise<void>;
}

export interface DevServerOptions {
  /** Where the clock of each namespace starts. By default at the moment of the start. */
  clock?: Instant;
  /** By default $CARILLON_BIN, else carillon on the PATH. */
  binary?: string;
  /** By default $CARILLON_TEST_PORT, else a random one. If it is taken, the next are tried. */
  port?: number;
  /** More options of "carillon dev". */
  args?: string[];
}

export interface DevServer {
  readonly url: string;
  /** A client with a new namespace, and so with a clock of its own. */
  client(options?: Options): Client;
  stop(): Promise<void>;
}

/** Starts "carillon dev --clock" for the tests of a program. */
export function startDevServer(options?: DevServerOptions): Promise<DevServer>;

/** Thrown by a handler, it sends the timer to the dead letters at once. */
export class Refuse extends Error {}

/** Thrown by a handler, it has the next attempt start after this delay instead of the timer's back-off. */
export class RetryAfter extends Error {
  constructor(delay: Span, message?: string);
  delay: Span;
}

export interface ErrorDetails {
  reason?: string;
  status?: number;
  metadata?: Record<string, string>;
  maybeApplied?: boolean;
  cause?: unknown;
}

/** A call that was refused, or got no answer. Its reason is stable, as "TIMER_ALREADY_EXISTS". */
export class CarillonError extends Error {
  constructor(message: string, details?: ErrorDetails);
  reason: string;
  status: number;
  metadata: Record<string, string>;
  /** Whether the same call may succeed a moment later. The client has already retried it, if that was safe. */
  retriable: boolean;
  /** True if an attempt may have reached the cluster. Repeat a write with the same requestId. */
  maybeApplied: boolean;
}

/** INVALID_FIELD: an argument is not valid. */
export class InvalidArgumentError extends CarillonError {
  /** The name of the argument, as the caller wrote it. */
  readonly argument: string;
}
/** TIMER_NOT_FOUND. */
export class NotFoundError extends CarillonError {}
/** TIMER_ALREADY_EXISTS. */
export class AlreadyExistsError extends CarillonError {}
/** REVISION_MISMATCH: the timer has changed since expectedRevision. */
export class RevisionMismatchError extends CarillonError {}
/** TIMER_PAUSED, TIMER_NOT_PAUSED, TIMER_NOT_PENDING or STALE_TOKEN. */
export class WrongStateError extends CarillonError {}
/** NOT_SUPPORTED: a node of the cluster is too old for this. */
export class NotSupportedError extends CarillonError {}
/** LIMIT_REACHED: the cluster is overloaded, or a rate is exceeded. */
export class LimitReachedError extends CarillonError {}
/** LIMIT_REACHED by the namespace's quota of timers or bytes. It comes at once: waiting does not help. */
export class QuotaExceededError extends LimitReachedError {}
/** TOKEN_MISSING, TOKEN_INVALID, TOKEN_EXPIRED, TOKEN_REVOKED or CERTIFICATE_MISSING. */
export class UnauthenticatedError extends CarillonError {}
/** ROLE_MISSING, OTHER_TENANT or OTHER_SITE. */
export class PermissionDeniedError extends CarillonError {}
/** UNREACHABLE, SHARD_UNAVAILABLE, NOT_LEADER or TLS: no node could serve the call in time. */
export class UnavailableError extends CarillonError {}
/** GATEWAY: the response is not Carillon's. It comes from a proxy, or the URL is wrong. */
export class GatewayError extends UnavailableError {}
/** OUTCOME_UNKNOWN: the write may or may not have happened. */
export class OutcomeUnknownError extends CarillonError {}
/** STILL_WAITING: a test clock or a job did not get to its end in time. */
export class StillWaitingError extends CarillonError {}
/** WEBHOOK_INVALID: a request is not a fresh, signed post of Carillon. */
export class WebhookVerificationError extends CarillonError {}
