"""The options of a proxy that say what to do about a member that raises, is slow or is silent."""

from __future__ import annotations

import math
from typing import NamedTuple

from .._errors import CommunicationError, InvalidArgument
from .._io._runtime import check_seconds
from ._outcome import is_denied_call

ExceptionClasses = type[Exception] | tuple[type[Exception], ...]

_MIN_SILENCE_TIMEOUT = 0.1  # Each probe is a handshake, and three are made within the timeout.


class Options(NamedTuple):
    """The defaults change nothing."""

    retry_on: tuple[type[Exception], ...] = ()
    hedge_after: float = math.inf
    silence_timeout: float = math.inf
    key_hash: int | None = None
    """The hash of the key that chooses the member, for a proxy from ``by_key``."""

    def retries(self, error: BaseException) -> bool:
        """Report whether ``retry_on`` covers an exception. All members would refuse an argument or a caller alike."""
        is_refusal = isinstance(error, InvalidArgument) or is_denied_call(error)
        return isinstance(error, self.retry_on) and not is_refusal


NO_OPTIONS = Options()


def check_options(retry_on: ExceptionClasses, hedge_after: float | None, silence_timeout: float | None) -> Options:
    """Return the options, which are NO_OPTIONS itself if none is set, or raise."""
    options = Options(
        _check_classes(retry_on),
        _check_duration("hedge_after", hedge_after),
        _check_duration("silence_timeout", silence_timeout),
    )
    if options.silence_timeout < _MIN_SILENCE_TIMEOUT:
        raise ValueError(f"silence_timeout must be at least {_MIN_SILENCE_TIMEOUT} s, got {silence_timeout!r}")
    return NO_OPTIONS if options == NO_OPTIONS else options


def _check_classes(retry_on: object) -> tuple[type[Exception], ...]:
    classes = tuple(retry_on) if isinstance(retry_on, tuple | list) else (retry_on,)
    for cls in classes:
        if not (isinstance(cls, type) and issubclass(cls, Exception)):
            raise TypeError(f"retry_on takes an exception class or a tuple of them, got {cls!r}")
        is_about_call = issubclass(cls, CommunicationError | InvalidArgument)
        if is_about_call:
            raise ValueError(f"retry_on is for exceptions that a method raises, and {cls.__name__} is not one of them")
    return classes


def _check_duration(argument: str, value: float | None) -> float:
    if value is None:
        return math.inf
    check_seconds(argument, value)
    if isinstance(value, bool) or not 0 < float(value) < math.inf:
        raise ValueError(f"{argument} must be a positive number of seconds (None to turn it off), got {value!r}")
    return float(value)
