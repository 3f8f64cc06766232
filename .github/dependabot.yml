version: 2
updates:
  - package-ecosystem: cargo
    directory: /
    schedule:
      interval: weekly
    commit-message:
      prefix: deps
    groups:
      compatible:
        update-types: [minor, patch]
    ignore:
      # node/engine/build.rs patches this source, so a new version needs a person.
      - dependency-name: lua-src

  - package-ecosystem: github-actions
    directories: [/, /.github/actions/prepare]
    schedule:
      interval: monthly
    commit-message:
      prefix: ci
    groups:
      actions:
        patterns: ["*"]

  - package-ecosystem: docker
    directory: /packaging
    schedule:
      interval: monthly
    commit-message:
      prefix: packaging
    ignore:
      # It follows rust-toolchain.toml.
      - dependency-name: library/rust

  # The client libraries that the tests run against Shoal.
  - package-ecosystem: gomod
    directory: /tests/stock/libraries/go
    schedule:
      interval: monthly
    commit-message:
      prefix: tests
    groups:
      go-clients:
        patterns: ["*"]

  - package-ecosystem: maven
    directory: /tests/stock/libraries/java
    schedule:
      interval: monthly
    commit-message:
      prefix: tests
    groups:
      java-clients:
        patterns: ["*"]
