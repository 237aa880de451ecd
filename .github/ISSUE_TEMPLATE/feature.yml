name: Feature request
description: You need something that Kanjo does not do.
labels: [enhancement]
body:
  - type: textarea
    id: need
    attributes:
      label: What are you trying to do?
      description: Describe the task with a concrete example, and its size if that matters.
    validations:
      required: true
  - type: textarea
    id: today
    attributes:
      label: What do you do today, and why is that not enough?
  - type: textarea
    id: proposal
    attributes:
      label: What would you like?
      description: If another system does this well, name it.
