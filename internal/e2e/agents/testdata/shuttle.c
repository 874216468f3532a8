// An agent for measurements.  It goes back and forth between site.0 and site.1 as often as its state says, which is
// a text that begins with a number of eight digits, and takes all of that along.  If a star follows, it writes a
// digit into each 24 bytes, which leaves no part of the state that is worth copying from the one before.  If a plus
// follows, it does so in the first twentieth.
#include <stdio.h>
#include <stdlib.h>

#include "../../../../examples/agents/hopper/agent.h"

int main(void) {
	int32_t length = agent_state();
	char *state = malloc((size_t)length + 1);
	agent_take(state);
	int left = atoi(state + 1);  // behind the quote
	if (left == 0) agent_end(state, (size_t)length);
	char number[9];
	snprintf(number, sizeof number, "%08d", left - 1);
	memcpy(state + 1, number, 8);
	int32_t changes = state[9] == '*' ? length : state[9] == '+' ? length / 20 : 0;
	for (int32_t i = 10; i < changes - 1; i += 24) state[i] = (char)('0' + left % 10);
	agent_go_to(left % 2 ? "site.1" : "site.0", 6, state, (size_t)length);
	agent_stay(state, (size_t)length, 50);  // there is no such host now
	return 1;
}
