// The functions that hosts give to agents, for C.  examples/agents/README.md describes them.
//
// Each returns the length of its answer, which agent_take then copies.  A negative length is that of an error text.
#pragma once

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#define AGENT(name) __attribute__((import_module("pyro_cluster"), import_name(#name)))

AGENT(about) int32_t agent_about(void);
AGENT(state) int32_t agent_state(void);
AGENT(save) int32_t agent_save(const char *state, size_t length);
AGENT(call) int32_t agent_call(const char *object, size_t, const char *method, size_t, const char *args, size_t);
AGENT(go_to) int32_t agent_go_to(const char *site, size_t, const char *state, size_t);
AGENT(stay) int32_t agent_stay(const char *state, size_t, int64_t milliseconds);
AGENT(end) int32_t agent_end(const char *state, size_t);
AGENT(answer) int32_t agent_answer(const char *result, size_t);
AGENT(refuse) int32_t agent_refuse(const char *reason, size_t);
AGENT(take) void agent_take(char *to);

// TEXT passes a C string as an address and a length.
#define TEXT(s) (s), strlen(s)
