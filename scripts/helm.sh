#!/bin/sh
# Puts Helm into .cache/helm, unless the machine has it.
exec "$(dirname "$0")/conda-tool.sh" helm kubernetes-helm
