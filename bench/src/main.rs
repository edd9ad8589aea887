//! Entry point of the benchmark binary.

#[cfg(target_os = "linux")]
fn main() -> anyhow::Result<()> {
    // The test kit starts a baseline server with the same arguments as Quorate's.
    let arguments: Vec<_> = std::env::args_os().collect();
    if let [_, command, config] = arguments.as_slice()
        && command == "serve"
    {
        return quorate_bench::baseline::serve(config.as_ref());
    }
    let options = <quorate_bench::Options as clap::Parser>::parse();
    quorate_bench::run(&quorate_testkit::progress::Progress::default(), &options)
}

#[cfg(not(target_os = "linux"))]
fn main() -> anyhow::Result<()> {
    anyhow::bail!("the benchmarks run only on Linux")
}
