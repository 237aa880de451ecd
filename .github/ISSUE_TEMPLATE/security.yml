name: Security contact
description: Found a vulnerability? Read SECURITY.md first. Use this only to ask for a private channel.
title: Request for a private channel
body:
  - type: markdown
    attributes:
      value: >-
        **Issues are public, so give no details here or in the title.** If this repository's Security tab
        offers "Report a vulnerability", use that instead. SECURITY.md has the policy.
  - type: checkboxes
    id: no-details
    attributes:
      label: A maintainer will reply with a private channel
      options:
        - label: I have read SECURITY.md, and this issue says nothing about the vulnerability.
          required: true
