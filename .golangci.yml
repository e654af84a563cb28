# `make lint` runs these linters, and `make fmt` these formatters. Each one has to earn its place:
# it finds bugs, or it keeps a rule that reviewers would otherwise repeat.
version: "2"

run:
  build-tags: [buildah]

linters:
  default: none
  enable:
    - errcheck    # an error that nobody looks at
    - errorlint   # errors compared by value or type, which misses wrapped ones
    - funlen      # functions that do not fit on two screens
    - gocritic    # a call in the header of an `if`; TestConditionals has the assignments
    - govet
    - ineffassign
    - lll         # lines that do not fit beside another window
    - misspell
    - revive      # doc comments of exported names
    - staticcheck
    - unparam     # parameters and results that are always the same
    - unused
  settings:
    errcheck:
      check-blank: false # `_ =` says that somebody has decided
      exclude-functions: # they cannot fail, or a failure shows elsewhere
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    funlen:
      lines: 80
      statements: -1
      ignore-comments: true
    gocritic:
      disable-all: true
      enabled-checks: [initClause]
    lll:
      line-length: 120
      tab-width: 4
    revive:
      rules:
        - name: exported
        - name: package-comments
    staticcheck:
      checks: ["all", "-ST1000", "-QF*"]

  exclusions:
    rules:
      # A test that does not close what it writes fails when it reads. Leaks are goleak's.
      - path: _test\.go$
        linters: [errcheck]
        source: ^\s*defer .+\.Close\(\)$
      # The archives up to 0.10.0 have X25519 keys, and so does the age-keygen of the distributions.
      - linters: [staticcheck]
        text: ^SA1019.*filippo\.io/age\.(GenerateX25519Identity|ParseRecipients) is deprecated

issues:
  max-issues-per-linter: 0
  max-same-issues: 0

formatters:
  enable:
    - gofmt
    - golines
  settings:
    golines:
      max-len: 120
      tab-len: 4
      shorten-comments: false
      reformat-tags: false
      chain-split-dots: false
