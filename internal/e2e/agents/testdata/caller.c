// An agent that calls an object without end, and tells it the fence of its host.
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "../../../../examples/agents/hopper/agent.h"

int main(void) {
	int32_t length = agent_about();
	char *about = calloc(1, (size_t)length + 1), args[64];
	agent_take(about);
	snprintf(args, sizeof args, "[%lld]", atoll(strstr(about, "\"fence\":") + 8));
	while (agent_call(TEXT("recorder"), TEXT("note"), TEXT(args)) >= 0) {
		usleep(1000);
	}
	return 1;
}
