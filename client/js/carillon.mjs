// The JavaScript SDK of Carillon, the timer service.
//
//   const c = new Client();
//   await c.schedule("order-42/expire", { after: "30m", queue: "orders", payload: { order: 42 } });
//   await c.work("orders", (d) => console.log(d.id, d.json()));

export {
  Client, Outbox, parseNotice, startDevServer, verifyWebhook,
  AlreadyExistsError, CarillonError, GatewayError, InvalidArgumentError, LimitReachedError, NotFoundError,
  NotSupportedError, OutcomeUnknownError, PermissionDeniedError, QuotaExceededError, Refuse, RetryAfter,
  RevisionMismatchError, StillWaitingError, UnauthenticatedError, UnavailableError, WebhookVerificationError,
  WrongStateError,
} from "./carillon.cjs";
