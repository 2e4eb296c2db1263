/** A call that was refused, or got no answer. Its reason is stable, as "TIMER_ALREADY_EXISTS". */
export class CarillonError extends Error {
    /** @param {string} message @param {{reason?: string, status?: number, metadata?: Record<string, string>}} details */
    constructor(message: string, { reason, status, metadata }: {
        reason?: string;
        status?: number;
        metadata?: Record<string, string>;
    });
    reason: string;
    status: number;
    metadata: Record<string, string>;
    retriable: boolean;
}
/** Thrown by a handler, it sends the timer to the dead letters at once. */
export class Refuse extends Error {
}
/** Thrown by a handler, it has the next attempt start after this delay instead of the timer's back-off. */
export class RetryAfter extends Error {
    /** @param {Span} delay @param {string} [message] */
    constructor(delay: Span, message?: string | undefined);
    delay: Span;
}
export class Client {
    /** @param {Options | string} [options] The options, or the url alone. */
    constructor(options?: string | Options | undefined);
    namespace: any;
    /** @param {string} id @param {NewTimer} timer */
    schedule(id: string, timer: NewTimer): Promise<Scheduled>;
    /**
     * Makes a timer, or moves it to `after` from now: for idle time-outs and debounce.
     * @param {string} id @param {NewTimer & {maxWait?: Span, keepFirst?: boolean, slack?: Span}} timer
     */
    touch(id: string, { maxWait, keepFirst, slack, ...timer }: NewTimer & {
        maxWait?: Span;
        keepFirst?: boolean;
        slack?: Span;
    }): Promise<Scheduled>;
    /**
     * Declares a repeat: it changes what differs, with plan nothing.
     * @param {string} id @param {NewTimer & {plan?: boolean}} timer
     */
    apply(id: string, { plan, ...timer }: NewTimer & {
        plan?: boolean;
    }): Promise<Scheduled>;
    /**
     * True says that the timer will never be delivered; false that it is not known, or was handed out.
     * @param {string} id
     */
    cancel(id: string): Promise<boolean>;
    /**
     * The timer, also one that has finished lately; null if it is not known.
     * @param {string} id
     */
    get(id: string): Promise<Timer | null>;
    /**
     * The timers that are not finished, by ID; pages are fetched as they are needed.
     * @param {{prefix?: string, queue?: string, labels?: Record<string, string>, states?: State[], dueFrom?: Instant, dueBefore?: Instant}} chosen
     * @returns {AsyncGenerator<Timer>}
     */
    list({ prefix, ...filter }?: {
        prefix?: string;
        queue?: string;
        labels?: Record<string, string>;
        states?: State[];
        dueFrom?: Instant;
        dueBefore?: Instant;
    }): AsyncGenerator<Timer>;
    /**
     * Gives a delivery more time, from now on. False says that it is no longer this worker's.
     * @param {Delivery} delivery @param {Span} [lease]
     */
    extend(delivery: Delivery, lease?: Span | undefined): Promise<boolean>;
    /**
     * Calls the handler for each delivery. A return acks it; a throw has it tried again.
     *
     * It goes on through outages until the signal is aborted or, without one, SIGINT or SIGTERM comes. Then it takes no more, and
     * resolves when the handlers have ended and their answers are sent.
     * @param {string | string[]} queues
     * @param {(delivery: Delivery) => unknown} handler
     * @param {{concurrency?: number, signal?: AbortSignal}} options
     * @returns {Promise<void>}
     */
    work(queues: string | string[], handler: (delivery: Delivery) => unknown, { concurrency, signal }?: {
        concurrency?: number;
        signal?: AbortSignal;
    }): Promise<void>;
    /**
     * Makes any call of /openapi.json, as call("timers/pause", { id: "tea" }). Give a write a requestId.
     * @param {string} path @param {Json} request
     * @returns {Promise<Json>}
     */
    call(path: string, request?: Json): Promise<Json>;
    #private;
}
/**
 * A duration: "1h30m", or milliseconds.
 */
export type Span = string | number;
/**
 * "2030-01-31 08:00 Europe/Berlin", "2h" from now, or a Date.
 */
export type Instant = string | Date;
export type Json = Record<string, any>;
export type State = "pending" | "firing" | "paused" | "fired" | "cancelled" | "dead" | "expired";
/**
 * url, token, namespace and tls default to $CARILLON_URL, $CARILLON_TOKEN and so on.
 */
export type Options = {
    /**
     * The HTTP ports of one or several nodes.
     */
    url?: string | string[] | undefined;
    token?: string | (() => string | Promise<string>) | undefined;
    namespace?: string | undefined;
    /**
     * A folder with ca.crt, and perhaps tls.crt and tls.key.
     */
    tls?: string | undefined;
    /**
     * For how many milliseconds a call is tried, node by node and under one request ID: 30,000.
     */
    timeout?: number | undefined;
    /**
     * Hears what fails in a worker; console.warn by default.
     */
    warn?: ((message: string, error: unknown) => void) | undefined;
};
export type NewTimer = {
    after?: Span | undefined;
    at?: Instant | undefined;
    every?: Span | undefined;
    cron?: string | undefined;
    zone?: string | undefined;
    queue?: string | undefined;
    webhook?: string | undefined;
    key?: string | undefined;
    priority?: number | undefined;
    /**
     * A text, a Uint8Array, or anything else as JSON.
     */
    payload?: unknown;
    contentType?: string | undefined;
    labels?: Record<string, string> | undefined;
    headers?: Record<string, string> | undefined;
    lease?: Span | undefined;
    maxAttempts?: number | undefined;
    ifExists?: "replace" | "fail" | "keep" | undefined;
    requestId?: string | undefined;
    /**
     * Others of the contract's Timer.
     */
    fields?: Json | undefined;
};
export type Scheduled = {
    due: Date;
    revision: number;
    /**
     * With ifExists "keep": the timer was there already.
     */
    kept: boolean;
    /**
     * Of touch and apply.
     */
    effect?: "made" | "moved" | "at_bound" | "fired_before" | "changed" | "unchanged" | undefined;
};
export type Content = {
    id: string;
    queue: string;
    payload: Uint8Array;
    text: string;
    json: () => any;
    contentType: string;
    headers: Record<string, string>;
    labels: Record<string, string>;
};
export type Timer = Content & {
    state: State;
    due?: Date;
    revision: number;
    failedAttempts: number;
    lastError: string;
    raw: Json;
};
export type Delivery = Content & {
    due: Date;
    epoch: number;
    revision: number;
    attempt: number;
    last: boolean;
    token: string;
};
