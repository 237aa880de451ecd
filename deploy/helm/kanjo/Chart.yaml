apiVersion: v2
name: kanjo
description: A Kanjo ledger, for a financial zone or a business zone
version: 0.1.0
appVersion: 0.1.0
# Sidecar containers, the sleep action and admission policies.
kubeVersion: ">= 1.30.0-0"
