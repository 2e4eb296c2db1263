// The JavaScript SDK of Carillon, the timer service. It needs Node.js 18 or later, and nothing else.
//
// The code is CommonJS and carillon.mjs re-exports it, so import and require give the same classes.
"use strict";

const { Client } = require("./lib/client.cjs");
const { startDevServer } = require("./lib/devserver.cjs");
const {
  AlreadyExistsError, CarillonError, GatewayError, InvalidArgumentError, LimitReachedError, NotFoundError,
  NotSupportedError, OutcomeUnknownError, PermissionDeniedError, QuotaExceededError, Refuse, RetryAfter,
  RevisionMismatchError, StillWaitingError, UnauthenticatedError, UnavailableError, WebhookVerificationError,
  WrongStateError,
} = require("./lib/errors.cjs");
const { parseNotice } = require("./lib/notices.cjs");
const { Outbox } = require("./lib/outbox.cjs");
const { verifyWebhook } = require("./lib/webhooks.cjs");

module.exports = {
  Client, Outbox, parseNotice, startDevServer, verifyWebhook,
  AlreadyExistsError, CarillonError, GatewayError, InvalidArgumentError, LimitReachedError, NotFoundError,
  NotSupportedError, OutcomeUnknownError, PermissionDeniedError, QuotaExceededError, Refuse, RetryAfter,
  RevisionMismatchError, StillWaitingError, UnauthenticatedError, UnavailableError, WebhookVerificationError,
  WrongStateError,
};
