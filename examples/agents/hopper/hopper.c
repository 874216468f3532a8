// An agent in C.  It hops between the hosts site.0 to site.4, and tells the object "ledger" of each hop, until it has
// made as many as its state says at the beginning.
//
//	clang-22 -std=gnu23 --target=wasm32-wasi -Os -s -o hopper.wasm hopper.c
//
// On Debian that needs the packages clang-22, lld-22, wasi-libc and libclang-rt-22-dev-wasm32.
#include <stdio.h>
#include <stdlib.h>

#include "agent.h"

constexpr int SITES = 5;

// read_answer takes an answer, which has the length that a function has returned.
static char *read_answer(int32_t length) {
	char *text = calloc(1, (size_t)abs(length) + 1);
	agent_take(text);
	if (length < 0) {
		fprintf(stderr, "%s\n", text);
		exit(1);  // the agent has failed, and its owner sees the text
	}
	return text;
}

// field copies what is behind "name": in flat JSON, without quotes.
static void field(const char *json, const char *name, char *to, size_t size) {
	char key[32];
	snprintf(key, sizeof key, "\"%s\":", name);
	const char *at = strstr(json, key);
	at = at ? at + strlen(key) : "";
	at += *at == '"';
	snprintf(to, size, "%.*s", (int)strcspn(at, "\",}"), at);
}

int main() {
	char id[128], fence[32], args[256], state[64], site[16];
	char *about = read_answer(agent_about());
	field(about, "id", id, sizeof id);
	field(about, "fence", fence, sizeof fence);

	int left = atoi(read_answer(agent_state()));
	snprintf(args, sizeof args, "[\"%s\", %d, %s]", id, left, fence);
	read_answer(agent_call(TEXT("ledger"), TEXT("note"), TEXT(args)));

	snprintf(state, sizeof state, "%d", left - 1);
	if (left <= 1) agent_end(TEXT(state));
	for (int i = 0, first = rand() + left; i < SITES; i++) {
		snprintf(site, sizeof site, "site.%d", (first + i) % SITES);
		agent_go_to(TEXT(site), TEXT(state));  // returns only if there is no such host now
	}
	agent_stay(TEXT(state), 100);
}
