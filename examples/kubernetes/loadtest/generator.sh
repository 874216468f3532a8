#!/bin/sh
# One pod of the Job.  It prints its progress, and then its report after a line of dashes.
set -eu
duration=40s
[ -z "${NEXT_IMAGE:-}" ] || duration=3m
set -- bank_load.py PYRONAME:bank --rate 20 --callers 256 --duration $duration --timeout 30s --seed $((START_AT + JOB_COMPLETION_INDEX))

# The first pod injects the faults.  Its phases and its SLO then apply to the merged report.
if [ "$JOB_COMPLETION_INDEX" = 0 ] && [ -n "${NEXT_IMAGE:-}" ]; then
    set -- "$@" --fault rollout:bank@6s --fault rollback:bank@90s --fault-timeout 3m --slo errors=0 \
        --fault-exec "rollout=kubectl set image deployment/bank bank=$NEXT_IMAGE && kubectl rollout status deployment/bank" \
        --fault-exec 'rollback=kubectl rollout undo deployment/bank && kubectl rollout status deployment/bank'
elif [ "$JOB_COMPLETION_INDEX" = 0 ]; then
    set -- "$@" --fault kill:primary@6s+1s --fault pause:leader@20s+3s --fault-timeout 2m --slo 'errors<0.1%' \
        --fault-exec 'sh pod-fault.sh {action} {host}'
fi

# All pods start at the same moment of their machines' clocks.
python -c '
import os, sys, time
left = int(os.environ["START_AT"]) - time.time()
time.sleep(left) if left > 0 else sys.exit("this pod started too late: give run.sh a longer WAIT")'

# A run that has failed has a report too, and the merged one decides.
pyro-cluster loadtest run "$@" --json /tmp/report.json 2>&1 || true
echo -----
cat /tmp/report.json
