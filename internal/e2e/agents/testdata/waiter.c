// An agent that waits with the state that it has.
#include <stdlib.h>

#include "../../../../examples/agents/hopper/agent.h"

int main(void) {
	int32_t length = agent_state();
	char *state = malloc((size_t)length + 1);
	agent_take(state);
	agent_stay(state, (size_t)length, 0);
}
