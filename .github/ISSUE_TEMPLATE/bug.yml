name: Bug report
description: skep does something wrong, or does not do what the manual says.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: >-
        Report a vulnerability in private, as SECURITY.md describes. All that you write here is public, so remove
        passwords, tokens, and any names or addresses that others should not see.
  - type: textarea
    id: what
    attributes:
      label: What happened, and what did you expect?
      description: Give the commands and their output, and the parts of the Compose file that matter.
    validations: {required: true}
  - type: textarea
    id: doctor
    attributes:
      label: Output of skep doctor
      description: Run it on a manager, if possible while the problem lasts. If you use skep manage, give docker info instead.
      render: text
    validations: {required: true}
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: The output of skep version and of docker version, and the Linux distribution of the machines.
      render: text
    validations: {required: true}
  - type: textarea
    id: log
    attributes:
      label: Log
      description: The lines of journalctl -u skep-daemon from that time, on the machine with the problem.
      render: text
