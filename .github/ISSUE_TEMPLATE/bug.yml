name: Bug report
description: The behaviour differs from the documentation
labels: [bug]
body:
  - type: textarea
    id: what
    attributes:
      label: What happened, and what did you expect?
      description: Requests and responses help most. Remove API keys from them.
    validations:
      required: true
  - type: textarea
    id: how
    attributes:
      label: How can we reproduce it?
      description: Ideally against `evermind dev`.
  - type: textarea
    id: cluster
    attributes:
      label: Version and cluster
      description: The output of `evermind --version` and `evermind cluster`, and the log of the node that responded.
      render: text
    validations:
      required: true
