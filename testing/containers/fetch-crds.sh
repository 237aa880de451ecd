#!/usr/bin/env bash
# Downloads the definitions of KEDA's ScaledObject and cert-manager's Certificate for kubernetes.sh,
# whose sandbox has no network.
set -euo pipefail
fetch() {
    module=$(go mod download -json "$1" | jq -er '.Dir // error(.Error)')
    install -D -m 644 -t "$(dirname "$0")/../../target/tools" "$module/$2"
}
fetch github.com/kedacore/keda/v2@v2.17.2 config/crd/bases/keda.sh_scaledobjects.yaml
fetch github.com/cert-manager/cert-manager@v1.19.1 deploy/crds/cert-manager.io_certificates.yaml
