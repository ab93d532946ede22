//! `cert show`.

use std::path::{Path, PathBuf};

use clap::Args;
use raft_server_operations::certificates::lifetime::days_left;
use raft_server_operations::certificates::{Certificate, lifetime, pem};
use raft_server_operations::process::exit::Failure;
use raft_server_operations::terminal::printable::printable;
use serde_json::{Value, json};
use x509_parser::prelude::{CertificateRevocationList, FromDer};

use crate::output::{Format, print_json, print_text};

#[derive(Args, Debug)]
pub(crate) struct ShowArgs {
    /// Files with certificates or revocation lists (PEM)
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Output format
    #[arg(long, short, value_enum, default_value_t, value_name = "FORMAT")]
    output: Format,
}

/// A certificate or a list, for people and for programs.
struct Shown {
    text: String,
    json: Value,
}

pub(super) fn run(args: &ShowArgs) -> Result<(), Failure> {
    let mut shown = Vec::new();
    for path in &args.files {
        let before = shown.len();
        for block in pem::read(path)? {
            match block.label.as_str() {
                pem::CERTIFICATE => {
                    shown.push(certificate(path, &Certificate::parse(path, block.contents)?))
                }
                pem::REVOCATION_LIST => shown.push(revocation_list(path, &block.contents)?),
                _ => {}
            }
        }
        if shown.len() == before {
            return Err(pem::unusable(path, "contains no certificate and no revocation list"));
        }
    }
    if args.output == Format::Json {
        return print_json(&shown.into_iter().map(|shown| shown.json).collect());
    }
    print_text(&shown.into_iter().map(|shown| shown.text).collect::<Vec<_>>().join("\n\n"))
}

fn certificate(path: &Path, certificate: &Certificate) -> Shown {
    let fields = certificate.fields();
    let kind = match certificate.holder() {
        Some(holder) if holder.node().is_some() => "node",
        Some(_) => "client",
        None if fields.is_ca() => "authority",
        None => "other",
    };
    let hosts: Vec<String> = certificate.hosts().iter().map(ToString::to_string).collect();
    let usages = fields.extended_key_usage().ok().flatten().map(|usage| {
        let all =
            [("serverAuth", usage.value.server_auth), ("clientAuth", usage.value.client_auth)];
        all.into_iter().filter_map(|(name, is_set)| is_set.then_some(name)).collect::<Vec<_>>()
    });
    let (from, until) = (fields.validity().not_before.to_datetime(), certificate.expires());
    let rows = [
        ("kind", kind.to_owned()),
        ("holder", certificate.name()),
        ("hosts", hosts.join(", ")),
        ("usages", usages.as_deref().unwrap_or_default().join(", ")),
        ("issuer", fields.issuer().to_string()),
        ("serial", certificate.serial()),
        ("valid from", lifetime::date(from)),
        ("valid until", lifetime::expiry(until)),
    ];
    let json = json!({
        "file": path.display().to_string(),
        "kind": kind,
        "holder": certificate.name(),
        "hosts": hosts,
        "usages": usages,
        "issuer": fields.issuer().to_string(),
        "serial": certificate.serial(),
        "valid_from_unix": from.unix_timestamp(),
        "expires_unix": until.unix_timestamp(),
        "days_left": days_left(until.unix_timestamp()),
    });
    Shown { text: text(path, rows), json }
}

fn revocation_list(path: &Path, der: &[u8]) -> Result<Shown, Failure> {
    let (_, list) = CertificateRevocationList::from_der(der).map_err(|error| {
        pem::unusable(path, format_args!("has a malformed revocation list: {error}"))
    })?;
    let serials: Vec<String> =
        list.iter_revoked_certificates().map(|it| it.serial().to_str_radix(16)).collect();
    let number = list.crl_number().map(ToString::to_string);
    let head = [
        ("kind", "revocation list".to_owned()),
        ("issuer", list.issuer().to_string()),
        ("number", number.clone().unwrap_or_default()),
        ("revoked", serials.len().to_string()),
    ];
    let rows = head.into_iter().chain(serials.iter().map(|serial| ("serial", serial.clone())));
    let json = json!({
        "file": path.display().to_string(),
        "kind": "revocation list",
        "issuer": list.issuer().to_string(),
        "number": number,
        "revoked": serials,
    });
    Ok(Shown { text: text(path, rows), json })
}

/// The path, and below it a line for each value that is not empty.
fn text(path: &Path, rows: impl IntoIterator<Item = (&'static str, String)>) -> String {
    let rows = rows.into_iter().filter(|(_, value)| !value.is_empty());
    let rows: String =
        rows.map(|(name, value)| format!("\n  {name:<12} {}", printable(&value))).collect();
    format!("{}{rows}", path.display())
}
