# The tools of all jobs. ./run installs them into its cache, and uses them instead of those on the PATH. The tests install
# the programs that they run against, such as Kubernetes, when they need them: see testkit/src/tools.
dependencies:
  - actionlint=1.7.12
  - cargo-deny=0.19.0
  - cargo-nextest=0.9.132
  - cosign=2.6.0
  - crane=0.21.6
  - go-nocgo=1.26.3
  - golangci-lint=2.12.2
  - just=1.48.1
  - kubernetes-kind=0.31.0
  - lychee=0.23.0
  - mdbook=0.5.2
  - nodejs=20.20
  - shellcheck=0.11.0
