# The linters for new code; scripts/lint.sh runs them and selects the lines.
version: "2"
run:
  allow-parallel-runners: true # several checkouts may be checked at once
linters:
  default: none
  enable: [bodyclose, errcheck, gocritic, misspell, nolintlint, revive]
  settings:
    errcheck:
      exclude-functions: [fmt.Fprint, fmt.Fprintf, fmt.Fprintln]
    nolintlint:
      require-explanation: true
      require-specific: true
  exclusions:
    rules:
      # A deferred cleanup cannot return its error. Check the Close of a written file before that.
      - linters: [errcheck]
        source: '^\s*defer (\S+\.Close\(\)|unix\.Close\(|os\.Remove(All)?\()'
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
