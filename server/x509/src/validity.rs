//! Finds the period in which a certificate and its issuers are all valid, for the server's and the operator's warnings.
//!
//! The path follows names and key identifiers. Signatures are not verified, so the result must not grant any trust. A
//! CA outside the path does not count: bundles keep replaced CAs, and a server accepts a trusted CA whatever its dates.

use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;

/// Maximum number of issuers in a path. It also ends a cycle of cross-signed CAs.
const ISSUERS_MAX: usize = 8;

/// The validity of a certification path, in seconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathValidity {
    /// The latest start of a certificate. Invariant: less than `not_after`.
    pub not_before: i64,
    /// The earliest end of a certificate.
    pub not_after: i64,
    /// The CA that ends then; `None` if the leaf is the first to end.
    pub ending_ca: Option<EndingCa>,
}

/// A CA that ends before the certificate that depends on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndingCa {
    /// Its distinguished name.
    pub subject: String,
    /// The start of its own validity.
    pub not_before: i64,
}

/// Follows the first DER certificate of `chain` to its root. An intermediate CA in `chain` counts, because a client may have
/// no other version of it. Otherwise the version that lasts longest does. Returns `None` if the first certificate is malformed.
pub fn path_validity(
    chain: &[impl AsRef<[u8]>],
    trusted: &[impl AsRef<[u8]>],
) -> Option<PathValidity> {
    let end = |certificate: &X509Certificate<'_>| certificate.validity().not_after.timestamp();
    let (leaf, presented) = chain.split_first()?;
    let leaf = parse(leaf.as_ref())?;
    let presented = Vec::from_iter(presented.iter().filter_map(|der| parse(der.as_ref())));
    let trusted = Vec::from_iter(trusted.iter().filter_map(|der| parse(der.as_ref())));
    let path = std::iter::successors(Some(&leaf), |child| {
        let intermediates = presented.iter().filter(|one| !has_issued(one, one));
        let intermediates = intermediates.filter(|one| has_issued(one, child));
        let all = presented
            .iter()
            .chain(&trusted)
            .filter(|one| has_issued(one, child));
        // A trusted root ends the path, also if the chain has a cross-signed version of it.
        let roots = all.clone().filter(|one| has_issued(one, one));
        let issuer = (roots.max_by_key(|one| end(one)))
            .or_else(|| intermediates.max_by_key(|one| end(one)))
            .or_else(|| all.max_by_key(|one| end(one)));
        issuer.filter(|_| !has_issued(child, child))
    });
    let path = Vec::from_iter(path.take(1 + ISSUERS_MAX));
    let first_to_end = *path.iter().min_by_key(|certificate| end(certificate))?;
    let not_after = end(first_to_end);
    let starts = path.iter().map(|one| one.validity().not_before.timestamp());
    Some(PathValidity {
        not_before: starts.max()?.min(not_after - 1),
        not_after,
        ending_ca: (not_after < end(&leaf)).then(|| EndingCa {
            subject: first_to_end.subject().to_string(),
            not_before: first_to_end.validity().not_before.timestamp(),
        }),
    })
}

fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    Some(x509_parser::parse_x509_certificate(der).ok()?.1)
}

/// Whether `child` names `issuer`, by its subject and, if both have one, by its key identifier.
fn has_issued(issuer: &X509Certificate<'_>, child: &X509Certificate<'_>) -> bool {
    let mut extensions = issuer.extensions().iter().map(|e| e.parsed_extension());
    let key = extensions.find_map(|extension| {
        let ParsedExtension::SubjectKeyIdentifier(key) = extension else {
            return None;
        };
        Some(key.0)
    });
    let mut extensions = child.extensions().iter().map(|e| e.parsed_extension());
    let named = extensions.find_map(|extension| {
        let ParsedExtension::AuthorityKeyIdentifier(authority) = extension else {
            return None;
        };
        Some(authority.key_identifier.as_ref()?.0)
    });
    issuer.subject().as_raw() == child.issuer().as_raw()
        && key.zip(named).is_none_or(|(key, named)| key == named)
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

    use super::*;

    struct Made {
        der: Vec<u8>,
        params: CertificateParams,
        key: KeyPair,
    }

    fn start_of(year: i32) -> i64 {
        rcgen::date_time_ymd(year, 1, 1).unix_timestamp()
    }

    fn make(name: &str, (from, until): (i32, i32), key: KeyPair, by: Option<&Made>) -> Made {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_before = rcgen::date_time_ymd(from, 1, 1);
        params.not_after = rcgen::date_time_ymd(until, 1, 1);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.use_authority_key_identifier_extension = true;
        let signed = match by {
            Some(by) => params.signed_by(&key, &Issuer::from_params(&by.params, &by.key)),
            None => params.self_signed(&key),
        };
        let der = signed.unwrap().der().to_vec();
        Made { der, params, key }
    }

    fn issue(name: &str, years: (i32, i32), by: Option<&Made>) -> Made {
        make(name, years, KeyPair::generate().unwrap(), by)
    }

    fn of(leaf: &Made, others: &[&Made]) -> (i64, i64, Option<String>) {
        let found = path_validity(
            &[&leaf.der],
            &Vec::from_iter(others.iter().map(|one| &one.der)),
        )
        .unwrap();
        (
            found.not_before,
            found.not_after,
            found.ending_ca.map(|ca| ca.subject),
        )
    }

    #[test]
    fn path_ends_with_its_first_certificate_to_expire() {
        for (root_end, middle_end, end, ca) in [
            (2050, 2045, 2040, None),
            (2050, 2035, 2035, Some("CN=middle")),
            (2033, 2035, 2033, Some("CN=root")),
        ] {
            let root = issue("root", (2020, root_end), None);
            let middle = issue("middle", (2025, middle_end), Some(&root));
            let leaf = issue("leaf", (2030, 2040), Some(&middle));
            let expected = (start_of(2030), start_of(end), ca.map(str::to_owned));
            assert_eq!(of(&leaf, &[&root, &middle]), expected);
        }
    }

    #[test]
    fn only_the_issuing_key_counts_with_its_longest_certificate() {
        let old = issue("root", (2020, 2035), None);
        let leaf = issue("leaf", (2030, 2040), Some(&old));
        let unrelated = issue("other", (2000, 2001), None);
        let other_key = issue("root", (2020, 2060), None);
        assert_eq!(of(&leaf, &[&unrelated]).1, start_of(2040));
        assert_eq!(of(&leaf, &[&old, &other_key]).1, start_of(2035));
        let same_key = KeyPair::try_from(old.key.serialize_der()).unwrap();
        let renewed = make("root", (2020, 2060), same_key, None);
        assert_eq!(of(&leaf, &[&old, &renewed]).1, start_of(2040));
    }

    #[test]
    fn presented_intermediate_counts_although_a_renewed_one_is_trusted() {
        let root = issue("root", (2020, 2060), None);
        let old = issue("middle", (2020, 2035), Some(&root));
        let same_key = KeyPair::try_from(old.key.serialize_der()).unwrap();
        let renewed = make("middle", (2020, 2050), same_key, Some(&root));
        let leaf = issue("leaf", (2030, 2040), Some(&old));
        let found = path_validity(&[&leaf.der, &old.der], &[&root.der, &renewed.der]);
        assert_eq!(found.unwrap().not_after, start_of(2035));
    }

    #[test]
    fn period_is_not_reversed_if_the_ca_has_expired_before_it_signed() {
        let root = issue("root", (2020, 2025), None);
        let (start, end, _) = of(&issue("leaf", (2030, 2040), Some(&root)), &[&root]);
        assert_eq!((start, end), (start_of(2025) - 1, start_of(2025)));
        assert_eq!(path_validity(&[b"junk"], &[b""]), None);
    }
}
