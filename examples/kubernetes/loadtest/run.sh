#!/bin/sh
# Runs the Job in a namespace, merges the reports of its pods in a new folder, and makes the final check.
# Usage: run.sh NAMESPACE.  The pods get WAIT seconds to be scheduled, 30 by default.
# With NEXT_IMAGE, the faults are a rollout of the bank to that image, and a rollback.
set -eu
here=$(dirname "$0")
namespace=${1:?usage: run.sh NAMESPACE}
start_at=$(($(date +%s) + ${WAIT:-30}))
account=loadtest-$start_at
results=loadtest-$start_at

k() { kubectl --namespace "$namespace" "$@"; }
clean_up() {
    k delete --ignore-not-found -f "$here/job.yaml"
    k delete --ignore-not-found configmap loadtest
}

# The same image would make no new revision, and the rollback would then go to an older one.
if [ -n "${NEXT_IMAGE:-}" ] && [ "$NEXT_IMAGE" = "$(k get deployment/bank -o 'jsonpath={.spec.template.spec.containers[0].image}')" ]; then
    echo "the bank already runs $NEXT_IMAGE: give another NEXT_IMAGE"
    exit 1
fi

k create configmap loadtest --from-literal "START_AT=$start_at" --from-literal "ACCOUNT=$account" --from-literal "NEXT_IMAGE=${NEXT_IMAGE:-}"
trap clean_up EXIT
trap 'exit 130' INT TERM
k create -f "$here/job.yaml"
echo "waiting for the Job; see its pods with: kubectl --namespace $namespace get pods --selector job-name=loadtest"
until ended=$(k get job loadtest -o 'jsonpath={.status.conditions[*].type}') && echo "$ended" | grep -qE 'Complete|Failed'; do
    sleep 2
done
if k get job loadtest -o 'jsonpath={.status.conditions[*].reason}' | grep -q DeadlineExceeded; then
    echo "the Job has not finished within the activeDeadlineSeconds of job.yaml.  The latest warnings:"
    k get events --field-selector type=Warning --sort-by .lastTimestamp | tail
    exit 1
fi

mkdir "$results"
for pod in $(k get pods --selector job-name=loadtest -o 'jsonpath={.items[*].metadata.name}'); do
    k logs "$pod" >"$results/$pod.log"
    sed '1,/^-----$/d' "$results/$pod.log" >"$results/$pod.json"
    grep -q '"schema"' "$results/$pod.json" || { echo "$pod has no report:"; tail "$results/$pod.log"; exit 1; }
done

status=0
pyro-cluster loadtest merge "$results"/loadtest-*.json --json "$results/merged.json" --html "$results/report.html" || status=1
k exec -i deployment/bank -c bank -- python -c "$(cat "$here/check.py")" "$account" <"$results/merged.json" || status=1
echo "the report is $results/report.html"
exit $status
