//! Settings for exporting request traces (`quorate.traces.*`).

use quorate_tracing_setup::traces::{
    Collector, Endpoint, ParseEndpointError, ParseRatioError, Ratio,
};

use super::error::ConfigError;
use super::reader::Reader;

const ENDPOINT: &str = "quorate.traces.endpoint";
const CA_FILE: &str = "quorate.traces.caFile";
const RATIO: &str = "quorate.traces.ratio";

/// The trace collector and the sampling ratio.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraceSettings {
    /// The collector that receives the traces (`quorate.traces.endpoint`, `quorate.traces.caFile`).
    pub collector: Collector,
    /// `quorate.traces.ratio`: the fraction of requests that are traced.
    pub ratio: Ratio,
}

/// Reads the tracing settings. Returns `None` if `quorate.traces.endpoint` is not set.
///
/// # Errors
/// Fails if a value is invalid, or needs a key that is not set.
pub fn read(r: &Reader) -> Result<Option<TraceSettings>, ConfigError> {
    let ratio = r.text(RATIO).map(str::parse).transpose();
    let ratio: Option<Ratio> =
        ratio.map_err(|e: ParseRatioError| r.invalid(RATIO, e.to_string()))?;
    let authority = r.absolute_path(CA_FILE, "/tls/ca.crt")?;
    let Some(endpoint) = r.text(ENDPOINT) else {
        let alone = [(RATIO, ratio.is_some()), (CA_FILE, authority.is_some())];
        if let Some((key, _)) = alone.into_iter().find(|(_, set)| *set) {
            let why = format!("no traces are sent without {ENDPOINT}; add it, or remove this line");
            return Err(r.invalid(key, why));
        }
        return Ok(None);
    };
    let endpoint: Endpoint = endpoint
        .parse()
        .map_err(|e: ParseEndpointError| r.invalid(ENDPOINT, e.to_string()))?;
    let collector =
        Collector::new(endpoint, authority).map_err(|e| r.invalid(CA_FILE, e.to_string()))?;
    Ok(Some(TraceSettings {
        collector,
        ratio: ratio.unwrap_or(Ratio::HUNDREDTH),
    }))
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use super::*;
    use crate::parser::JvmFlags;

    fn settings(text: &str) -> Result<Option<TraceSettings>, String> {
        let reader = Reader::new(Path::new("zoo.cfg"), text, &JvmFlags::default());
        read(&reader).map_err(|e| e.to_string())
    }

    #[test]
    fn tracing_is_enabled_only_with_collector_endpoint() {
        assert_eq!(settings(""), Ok(None));
        let on = settings("quorate.traces.endpoint=http://collector:4318")
            .unwrap()
            .unwrap();
        assert_eq!(on.ratio, crate::keys::default_text(RATIO).parse().unwrap());
        assert_eq!(
            on.collector.endpoint().uri(),
            "http://collector:4318/v1/traces"
        );
        let text = "quorate.traces.endpoint=https://collector:4318\nquorate.traces.caFile=/ca.crt\n\
                    quorate.traces.ratio=1\n";
        let on = settings(text).unwrap().unwrap();
        assert_eq!(on.ratio, Ratio::ALL);
        assert_eq!(on.collector.ca_file(), Some(&PathBuf::from("/ca.crt")));
    }

    #[test]
    fn invalid_or_inconsistent_settings_are_rejected() {
        const AT: &str = "quorate.traces.endpoint=http://a:1\n";
        for (text, expected) in [
            ("quorate.traces.ratio=0.5", "quorate.traces.endpoint"),
            ("quorate.traces.caFile=/a", "quorate.traces.endpoint"),
            ("quorate.traces.endpoint=a:1", "http://HOST:4318"),
            (&format!("{AT}quorate.traces.ratio=2"), "from 0 to 1"),
            (&format!("{AT}quorate.traces.caFile=/a"), "https"),
            ("quorate.traces.endpoint=https://a:1", "no CA file"),
            (
                "quorate.traces.endpoint=https://a:1\nquorate.traces.caFile=a",
                "absolute",
            ),
        ] {
            let why = settings(text).unwrap_err();
            assert!(why.contains(expected), "{why}");
        }
    }
}
