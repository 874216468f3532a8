package server

import "github.com/pyro-cluster/pyro-cluster/core/python"

// Who may use a route or a method.  Any other value lists permissions, of which a caller needs one.
const (
	public        = "public"        // also callers without credentials
	authenticated = "authenticated" // needs no permission; lists are filtered
	several       = "all"           // needs several permissions at once
)

// routeAccess has at least one request for every route of the HTTP port.
var routeAccess = map[string]string{
	"GET /livez":           public,
	"GET /readyz":          public,
	"GET /readyz?verbose":  public,
	"GET /metrics":         public,
	"GET /":                public,
	"GET /assets/page.css": public,
	"GET /sign-in":         public,
	"POST /sign-in":        public,
	"POST /sign-out":       public,

	"GET /names":                  authenticated,
	"GET /names?under=http.":      authenticated,
	"GET /names?open=http.":       authenticated,
	"GET /names?q=plan":           authenticated,
	"GET /services":               authenticated,
	"GET /locks":                  authenticated,
	"GET /events":                 authenticated,
	"GET /calls":                  authenticated,
	"GET /unknown":                authenticated,
	"PUT /metrics":                authenticated, // not found
	"GET /name?name=x":            "lookup",
	"GET /topic?name=x":           "subscribe",
	"GET /topic/live?name=x":      "subscribe",
	"GET /group?topic=x&name=y":   "subscribe",
	"GET /change?do=drain":        "admin",
	"POST /change?do=drain":       "admin", // without the form's token it only asks again
	"GET /change?do=leave&name=x": "lookup",

	"OPTIONS /pyro/http." + private + ".plan/echo": public,
	"GET /pyro/": authenticated,
	"GET /pyro/http." + private + ".plan/$meta":    "lookup",
	"GET /pyro/http." + private + ".plan/$openapi": "lookup",
	"GET /pyro/http." + private + ".plan/echo":     "call",
	"POST /pyro/http." + private + ".plan/echo":    "call",
	"GET /pyro/http.unknown/echo":                  "call",

	"GET /debug/pprof/":                   "admin",
	"GET /debug/pprof/cmdline":            "admin",
	"GET /debug/pprof/symbol":             "admin",
	"GET /debug/pprof/profile?seconds=1":  "admin",
	"GET /debug/pprof/trace?seconds=0.01": "admin",
}

type accessRow struct {
	who  string
	args []any // valid enough to reach the permission check
	// audit has the target and the arguments in the audit line of a permitted call, where SELF is
	// the node's id.  If it is empty, no line may name the method.
	audit string
}

func needs(who string, args ...any) accessRow { return accessRow{who: who, args: args} }

func (r accessRow) audited(line string) accessRow {
	r.audit = line
	return r
}

// methodAccess has every method of every object on the Pyro port.  None is public.  server is the
// test's own object server, which the node may probe and call back.
func methodAccess(server python.URI) map[string]map[string]accessRow {
	someURI, someCallback, someLease, somePublisher := server.String(), python.ProxyState{URI: server}, "lease", []byte("0123456789abcdef")
	return map[string]map[string]accessRow{
		"Pyro.Daemon": {
			"ping":                 needs(authenticated),
			"info":                 needs(authenticated),
			"registered":           needs(authenticated),
			"get_metadata":         needs(authenticated, "Pyro.NameServer"),
			"get_next_stream_item": needs(authenticated, "id"), // the id of a stream is a capability
			"close_stream":         needs(authenticated, "id"),
			"resolve_call":         needs(authenticated, "id"),
		},
		"Pyro.NameServer": {
			"ping":     needs(authenticated),
			"revision": needs(authenticated),
			"count":    needs(authenticated),
			"list":     needs(authenticated),
			"list_at":  needs(authenticated, 0),
			"yplookup": needs(authenticated, []any{"tag"}),
			"groups":   needs(authenticated),
			"changes":  needs(authenticated, 0),
			"locks":    needs(authenticated),
			"rules":    needs(authenticated),
			"explain":  needs(authenticated, "lookup", "x"),

			"lookup":        needs("lookup", "x"),
			"entry":         needs("lookup", "x"),
			"members":       needs("lookup", "g"),
			"members_after": needs("lookup", "g", 0, 0),

			"register":        needs("register", "x", someURI),
			"register_all":    needs("register", []any{python.Tuple{"x", someURI, []any{}}}, false),
			"set_metadata":    needs("register", "x", []any{"tag"}),
			"transact":        needs("register", []any{}, []any{python.Tuple{"register", "x", someURI, []any{}}}),
			"join":            needs("register", "g", someURI),
			"leave":           needs("register", "g", "member"),
			"report":          needs("register", "g", "member", map[string]any{}),
			"missing_members": needs("register", []any{python.Tuple{"g", "member"}}),
			"set_drained":     needs("register", "g", "m", true).audited("g member=m drained=true"),
			"leave_dead":      needs("register", "g"),
			"remove":          needs("remove", "x"),

			"grant":     needs("register lock", 60),
			"renew":     needs("register lock", someLease),
			"revoke":    needs("register lock", someLease),
			"time_left": needs("register lock", someLease),
			"lock":      needs("lock", "x", someLease),
			"unlock":    needs("lock", "x", someLease),
			"holder":    needs("lock", "x"),

			"set_rules": needs("admin", "rules: [{who: anyone, may: all}]", 1<<40).audited("acl"), // fails for the revision
		},
		"Pyro.Cluster": {
			"nodes":    needs(authenticated),
			"health":   needs(authenticated),
			"metrics":  needs(authenticated),
			"leader":   needs(authenticated),
			"sign_in":  needs(authenticated),
			"identify": needs(authenticated, "secret", "audience"),
			"clients":  needs("lookup"),
			"backup":   needs(several).audited("SELF"),
			"transfer": needs("admin", "unknown").audited("unknown"),
			"drain":    needs("admin").audited("SELF"),
			"undrain":  needs("admin").audited("SELF"),
			"remove":   needs("admin", "unknown").audited("unknown"),

			"call_rules":   needs(authenticated, "x", []string{"m"}),
			"authenticate": needs(authenticated, "token", "audience"),
			"member_stats": needs(authenticated, ""),
			"go_objects":   needs(authenticated, ""),
			"report_stats": needs("register", "g", "u", map[string]any{}),
			"survey_acl":   needs(authenticated, ""),
			"unenforced":   needs(authenticated, ""),
		},
		"Pyro.Support": {
			"read": needs("admin", "runtime.json").audited("SELF part=runtime.json"),
		},
		"Pyro.Replicator": {
			"list":       needs(authenticated),
			"status":     needs("lookup", "x"),
			"replicate":  needs("register", "x", "{}").audited("x"),
			"end":        needs("remove", "x").audited("x force=false"),
			"define":     needs("register", "x", "{}").audited("x"),
			"suspend":    needs("remove", "x").audited("x"),
			"resume":     needs("register", "x").audited("x allow_empty=false"),
			"state":      needs("register", "x").audited("x"),
			"save":       needs("register", "x").audited("x"),
			"skip":       needs("register", "x").audited("x"),
			"rewrite":    needs("register", "x").audited("x"),
			"join":       needs("register", "x", "PYRO:x@localhost:1", "lease", "token"),
			"load":       needs("register", "x", []byte{}).audited("x discard_calls=false"),
			"read_part":  needs("register", "x", []byte{}),
			"write_part": needs("register", "x", []byte{}, nil),
			"load_parts": needs("register", "x", []byte{}).audited("x"),
			"member":     needs("lookup register", "x", "PYRO:x@localhost:1"),
			"leave":      needs("register", "x", "PYRO:x@localhost:1"),
			// For an object that exists, the caller also needs the permission to publish.
			"may_publish": needs("register", "x", "token", "topic"),
		},
		"Pyro.EventService": {
			"topics":                needs(authenticated),
			"subscription_problems": needs(authenticated),
			"subscriber_names":      needs(authenticated, "name"),
			"subscribers_since":     needs(authenticated, "name"),
			// These check each event, and report refusals in their result.
			"publish_events": needs(authenticated, somePublisher, 1, []byte{}),
			"confirm_events": needs(authenticated, somePublisher, 1, []byte{}),
			// The key of a stream or a subscriber is a capability.
			"read_stream":        needs(authenticated, "key", 0.0),
			"close_stream":       needs(authenticated, "key"),
			"next_events":        needs(authenticated, "key", 0, []byte{}, 0.0),
			"confirm_receipt":    needs(authenticated, "key", []byte{}),
			"extend_events":      needs(authenticated, "key", []byte{}),
			"leave_subscription": needs(authenticated, "key"),

			"publish":       needs("publish", "x", "message"),
			"append_events": needs("publish", "x", 1, []byte{}),
			"store_events":  needs("publish", "x", 1, []byte{}, []byte{}),

			"subscribe":           needs("subscribe", "y", someCallback),
			"subscribeMatch":      needs("subscribe", "y", someCallback),
			"unsubscribe":         needs("subscribe", "y", someCallback),
			"open_stream":         needs("subscribe", map[string]any{"topics": []any{"y"}}),
			"subscribe_durable":   needs("subscribe", "y", "name", someCallback),
			"open_subscription":   needs("subscribe", "y", "name", map[string]any{"from": 0, "tries": 0, "ack_wait": 1}, []byte{}),
			"ack_events":          needs("subscribe", "y", "name", []byte{}),
			"retry_events":        needs("subscribe", "y", "name", []byte{}, 0.0),
			"reject_events":       needs("subscribe", "y", "name", []byte{}),
			"requeue_events":      needs(several, "y", "name"),
			"remove_subscription": needs("subscribe", "y", "name").audited("y name=name"),
			"read_events":         needs("subscribe", "y", 1, 0.0),
			"event_at":            needs("subscribe", "y", 0),
			"topic_status":        needs("subscribe", "y"),

			"create_topic": needs("register", "x").audited("x keep=0 max_bytes=0 max_events=0 replace=false"),
			"ensure_topic": needs("register", "x"),
			"remove_topic": needs("remove", "x").audited("x"),
			"purge_topic":  needs("remove", "x", 1).audited("x before=1"),
		},
		"Pyro.MessageBus": {
			"topics":       needs(authenticated),
			"add_topic":    needs("register", "bus"),
			"remove_topic": needs("remove", "other").audited("other"),
			"send":         needs("publish", "bus", "message"),
			"send_no_ack":  needs(authenticated, "bus", "message"), // oneway: the same function as send, but no reply shows a refusal
			"subscribe":    needs("subscribe", "bus", someCallback),
			"unsubscribe":  needs("subscribe", "bus", someCallback),
		},
	}
}
