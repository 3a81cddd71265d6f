version: 2
updates:
  - package-ecosystem: gomod
    directories: [/, /packaging, /test/clients]
    schedule: {interval: weekly}
    groups:
      modules: {patterns: ["*"], update-types: [minor, patch]}
  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: monthly}
    groups:
      actions: {patterns: ["*"]}
