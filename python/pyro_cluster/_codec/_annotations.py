"""The ids of the annotations that this package sends or reads. core/PROTOCOL.md specifies their data.

The names are those of the Go code, where it has one. An *offer* is an empty annotation in the answer to a handshake,
by which a server announces that it understands the same annotation in calls.
"""

# Pyro's own.
STREAM = "STRM"  # the result is an iterator, and this is its id
BLOB = "BLBI"  # the arguments stay serialized, and this names the object and the method

# In the handshake.
ABILITIES = "PCAB"  # the client belongs to this project, and so understands the annotations below
TAKES_DRAIN_NOTICES = 8  # a flag in the first byte of ABILITIES: the client skips messages with DRAINING
MULTIPLEXED = 16  # another flag there: the connection carries many calls at once; only a Python server accepts it
THREADLESS = "PCTL"  # the methods whose multiplexed calls need no thread, and so may get extra slots
FOR_EXTRA_CALLS = 32  # a further flag: the calls of this multiplexed connection can wait at their client instead
GREETING_REQUEST = "PCGR"  # asks a server whether it enforces the ACL
SERVER_TOKEN = "PCTK"  # identifies the client to a server that enforces the ACL
CONTRACTS = "PCCT"  # the contracts and the time limits of the object's methods
FORWARDED = "PCFW"  # the server forwards the calls to another one
MAX_BYTES = "PCMX"  # the largest request that the server takes
NO_SESSION = "PCNS"  # the object has no instance per connection, so callers may share one connection
CANCEL = "PCCN"  # an offer: the server cancels calls that nobody waits for; in a one-way PING, a hang-up
ERROR_CODE = "PCER"  # why the server has refused the handshake

# About a call and its outcome.
DEADLINE = "PCDL"  # how long the caller still waits; in a reply, the deadline has stopped the call; also an offer
CALL_ID = "PCCI"  # the id that is the same in every attempt of a call; also an offer
IDEMPOTENCY_KEY = "PCSQ"  # the session and the number by which a call runs once, however often it is sent
REPLY_CACHE_ID = "PCID"  # the number under which a Go server caches its reply; Go's AnnotationCallID
PUSHBACK = "PCHB"  # asks for pushback if no worker is free; in a reply, the probable wait; also an offer
NOT_EXECUTED = "PCNX"  # the method did not run, so the call may be sent again, to any server
DRAINING = "PCDR"  # this is no reply but a drain notice: the server is stopping, and still works on the call
TRACE_PARENT = "PCTP"  # the header traceparent of W3C Trace Context
TRACE_STATE = "PCTS"  # the header tracestate, which means nothing without its traceparent
END_TO_END = (TRACE_PARENT, TRACE_STATE)  # This project's other annotations are hop-by-hop.

# Between a node and its clients or replicas.
LEADER = "PCLD"  # the address of the leader, in a follower's reply to a write
IS_LEADER = "PCIL"  # the leader itself has answered for a replicated object, without a hop through a follower
CUT_OFF = "PCCO"  # asks a node that is cut off to refuse a call of the event service
OUTCOMES = "PCFL"  # the calls of a group that have failed since the last report
MEMBER_LIST = "PCML"  # asks for a delta to the list with this token
HEALTH_CHECK = "PCHC"  # in a PING, the objects that the server should have; in the answer, it confirms them
SAME_TLS = "PCHT"  # in a health check and its answer: a new connection would get the same TLS settings
UNREADY = "PCUR"  # in a join, why the member is not ready
CALLER = "PCWH"  # who has called a replicated object
DELTA = "PCTB"  # the leader asks a replica for a delta: its id, and the mark of the latest commit
SERVICE_TIME = "PCST"  # how long a replica has worked on a reply that it has held back; also an offer

# About the values in a message.
PACKED = "PCPK"  # in the handshake, this end reads packed messages; in a call through a node, the packed call
FINGERPRINTS = "PCFP"  # the fingerprints of the fields of typed arguments, or of a typed result
UTC_OFFSETS = "PCTZ"  # the sender's UTC offset for each naive datetime in msgpack; empty, it marks this package
UNSET_FIELDS = "PCUS"  # a typed proxy names the unset fields of the models in the arguments
TEXT_ARGUMENTS = "PCTX"  # the gateway names the keyword arguments that were parameters of a URL or a form
EMPTY_ARGUMENTS = "PCEM"  # the gateway names the parameters of a URL or a form that were empty, and are not sent
DIGITS = "PCDG"  # the command line gives the text of the numbers that it has sent as floats
SHOWN_RESULT = "PCGW"  # the gateway names the member whose result it shows to an HTTP caller


def is_end_to_end(key: str) -> bool:
    """Report whether an annotation belongs to the application or to a trace, and is not about one hop."""
    return key[:2] != "PC" or key in END_TO_END
