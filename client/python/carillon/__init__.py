"""The Python SDK of Carillon, the timer service. It needs Python 3.9 or later, and nothing else.

    c = Client()
    c.schedule("order-42/expire", after="30m", queue="orders", payload={"order": 42})
    c.work("orders", lambda d: print(d.id, d.json()))
"""

from . import models
from ._api.newtimer import NewTimer
from ._time import Instant, Span
from ._worker.handlers import Handler
from ._worker.middleware import Middleware
from .asyncclient import AsyncClient
from .client import Client
from .errors import (
    AlreadyExistsError, CarillonError, GatewayError, InvalidArgumentError, LimitReachedError, NaiveDatetimeWarning,
    NotFoundError, NotSupportedError, OutcomeUnknownError, PermissionDeniedError, QuotaExceededError, Refuse, RetryAfter,
    RevisionMismatchError, StillWaitingError, UnauthenticatedError, UnavailableError, UnitlessDurationWarning,
    WebhookVerificationError, WrongStateError,
)
from .notices import Notice, parse_notice
from .outbox import AsyncOutbox, Outbox
from .records import CancelOutcome, DeadLetter, DeadLetterResult, Delivery, Explanation, Scheduled, Timer
from .webhooks import Webhook, verify_webhook
from .worker import AsyncWorker, Worker

__all__ = [
    "AlreadyExistsError", "AsyncClient", "AsyncOutbox", "AsyncWorker", "CancelOutcome", "CarillonError", "Client",
    "DeadLetter", "DeadLetterResult", "Delivery", "Explanation", "GatewayError", "Handler", "Instant",
    "InvalidArgumentError", "LimitReachedError", "NaiveDatetimeWarning", "NewTimer", "NotFoundError", "NotSupportedError",
    "Notice", "Outbox", "OutcomeUnknownError", "PermissionDeniedError", "QuotaExceededError", "Refuse", "RetryAfter",
    "RevisionMismatchError", "Scheduled", "Span", "StillWaitingError", "Timer", "UnauthenticatedError",
    "UnavailableError", "UnitlessDurationWarning", "Webhook", "WebhookVerificationError", "Worker", "WrongStateError",
    "Middleware", "models", "parse_notice", "verify_webhook",
]
