//! Parses Kubernetes quantities and compares them by value: `1Gi` equals `1024Mi`.

use std::cmp::Ordering;
use std::fmt;

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

/// Maximum number of decimal places in a Kubernetes quantity.
const PLACES: u32 = 9;

/// Decimal suffixes, each with the power of ten that converts it to nano-units (billionths).
const DECIMAL: [(&str, u32); 10] = [
    ("n", 0),
    ("u", 3),
    ("m", 6),
    ("", PLACES),
    ("k", 12),
    ("M", 15),
    ("G", 18),
    ("T", 21),
    ("P", 24),
    ("E", 27),
];

/// Binary suffixes, each with its power of two.
const BINARY: [(&str, u32); 6] = [
    ("Ki", 10),
    ("Mi", 20),
    ("Gi", 30),
    ("Ti", 40),
    ("Pi", 50),
    ("Ei", 60),
];

/// A non-negative Kubernetes quantity, such as a volume size, that compares by value and keeps its original spelling.
#[derive(Clone, Debug)]
pub struct Size {
    quantity: Quantity,
    /// The value in billionths of the base unit, the smallest fraction that a quantity can express.
    nanos: u128,
}

impl Size {
    /// Parses a quantity; `None` if it is malformed, negative or too large to represent.
    pub fn parse(quantity: &Quantity) -> Option<Self> {
        let nanos = nanos(&quantity.0)?;
        let quantity = quantity.clone();
        Some(Self { quantity, nanos })
    }

    /// Returns the value in billionths of the base unit, e.g. of a byte or a CPU.
    pub(crate) fn nanos(&self) -> u128 {
        self.nanos
    }

    /// Returns the value in whole base units, such as bytes, rounded down. Saturates.
    pub(crate) fn whole_units(&self) -> u64 {
        u64::try_from(self.nanos / 10_u128.pow(PLACES)).unwrap_or(u64::MAX)
    }

    /// Returns the quantity in its original spelling.
    pub fn quantity(&self) -> &Quantity {
        &self.quantity
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.quantity.0)
    }
}

impl PartialEq for Size {
    fn eq(&self, other: &Self) -> bool {
        self.nanos == other.nanos
    }
}

impl Eq for Size {}

impl PartialOrd for Size {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Size {
    fn cmp(&self, other: &Self) -> Ordering {
        self.nanos.cmp(&other.nanos)
    }
}

fn nanos(text: &str) -> Option<u128> {
    let text = text.strip_prefix('+').unwrap_or(text);
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.');
    let (number, suffix) = text.split_at(end.unwrap_or(text.len()));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let places = u32::try_from(fraction.len()).ok()?;
    if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') || places > PLACES {
        return None;
    }
    let digits: u128 = format!("0{whole}{fraction}").parse().ok()?;
    let scaled = digits.checked_mul(unit_nanos(suffix)?)?;
    // The division discards only fractions of a billionth of the base unit.
    Some(scaled / 10_u128.checked_pow(places)?)
}

/// Returns the multiplier of a quantity suffix such as `Mi` or `e3`, in billionths of the base unit.
fn unit_nanos(suffix: &str) -> Option<u128> {
    if let Some((_, power)) = DECIMAL.iter().find(|(unit, _)| *unit == suffix) {
        return 10_u128.checked_pow(*power);
    }
    if let Some((_, power)) = BINARY.iter().find(|(unit, _)| *unit == suffix) {
        return 2_u128.checked_pow(*power)?.checked_mul(10_u128.pow(PLACES));
    }
    let exponent: i32 = suffix.strip_prefix(['e', 'E'])?.parse().ok()?;
    let power = exponent.checked_add(PLACES.cast_signed())?;
    10_u128.checked_pow(u32::try_from(power).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size(text: &str) -> Option<Size> {
        Size::parse(&Quantity(text.to_owned()))
    }

    #[test]
    fn sizes_compare_by_value_across_units() {
        for (one, other, expected) in [
            ("1Gi", "1024Mi", Ordering::Equal),
            ("1Gi", "1G", Ordering::Greater),
            ("1.5Ti", "1536Gi", Ordering::Equal),
            ("0.5Gi", "512Mi", Ordering::Equal),
            (".5Gi", "512Mi", Ordering::Equal),
            ("2Gi", "1Gi", Ordering::Greater),
            ("10Gi", "9Gi", Ordering::Greater),
            ("1e3", "1k", Ordering::Equal),
            ("1E3", "+1000", Ordering::Equal),
            ("1E", "1000P", Ordering::Equal),
            ("1Ei", "1024Pi", Ordering::Equal),
            ("1000m", "1", Ordering::Equal),
            ("1u", "1000n", Ordering::Equal),
            ("1073741824", "1Gi", Ordering::Equal),
            ("1e-3", "1m", Ordering::Equal),
        ] {
            assert_eq!(
                size(one).unwrap().cmp(&size(other).unwrap()),
                expected,
                "{one} and {other}"
            );
        }
        assert_eq!(size("1536Gi").unwrap().to_string(), "1536Gi");
    }

    #[test]
    fn malformed_or_out_of_range_size_parses_to_none() {
        for text in [
            "",
            ".",
            "-1Gi",
            "Gi",
            "1GiB",
            "1 Gi",
            "1.2.3",
            "1e",
            "1e99",
            "1e-10",
            "big",
            "9999999999999999999999Ei",
            "1.0000000001",
        ] {
            assert_eq!(size(text), None, "{text}");
        }
    }
}
