#!/usr/bin/env bash
# Downloads KEDA's definition of a ScaledObject for kubernetes.sh, whose sandbox has no network.
set -euo pipefail
module=$(go mod download -json github.com/kedacore/keda/v2@v2.17.2 | jq -er '.Dir // error(.Error)')
install -D -m 644 -t "$(dirname "$0")/../../target/tools" "$module/config/crd/bases/keda.sh_scaledobjects.yaml"
