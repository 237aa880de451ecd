name: Bug report
description: Kanjo does something wrong, or its documentation is not true.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: >-
        **Do not describe a vulnerability here.** If it could lose or move money, forge a proof, expose
        data or stop a node, follow "Reporting a vulnerability" in SECURITY.md.
        Remove keys, passphrases and customers' data from all that you paste.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include the whole error with its code, and the log lines around it.
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: How can we reproduce it?
      description: Commands against a new `kanjo dev`, a failing test or a simulator seed are ideal.
    validations:
      required: true
  - type: input
    id: version
    attributes:
      label: Version
      description: The output of `kanjo --version`, the commit if you built it, and the SDK if you use one.
    validations:
      required: true
  - type: textarea
    id: setup
    attributes:
      label: Setup
      description: >-
        One node or a cluster; systemd, Compose or Kubernetes; the operating system and the CPU.
        For a cluster, add the output of `kanjo cluster status`.
