//! The rules for slow requests and traces.

use std::num::NonZeroU64;

use hyper::Uri;

use super::findings::{Findings, Problem};
use crate::config::defaults;
use crate::config::requests::{RequestSettings, TraceSettings};
use crate::config::settings::Settings;

pub(super) fn requests(settings: &Settings, findings: &mut Findings) -> RequestSettings {
    let slow_time = settings.slow_request_time.map_or(defaults::SLOW_REQUEST_TIME, |span| span.0);
    let one_in = NonZeroU64::new(settings.trace_one_in.unwrap_or(defaults::TRACE_ONE_IN));
    findings.problems.extend(one_in.is_none().then_some(Problem::Zero("trace_one_in")));
    let endpoint = settings.trace_endpoint.as_ref().filter(|url| *url != "off").and_then(|url| {
        let endpoint = endpoint(url);
        findings.problems.extend(endpoint.is_none().then(|| Problem::TraceEndpoint(url.clone())));
        endpoint
    });
    RequestSettings {
        slow_time: Some(slow_time).filter(|time| !time.is_zero()),
        logs_keys: settings.log_keys.unwrap_or_default(),
        traces: endpoint.zip(one_in).map(|(endpoint, one_in)| TraceSettings { endpoint, one_in }),
    }
}

fn endpoint(url: &str) -> Option<Uri> {
    let url: Uri = url.parse().ok()?;
    let authority =
        url.authority().filter(|it| it.port().is_some() && !it.as_str().contains('@'))?;
    let path = url.path_and_query()?.as_str();
    let path = if path == "/" { "/v1/traces" } else { path };
    format!("http://{authority}{path}").parse().ok().filter(|_| url.scheme_str() == Some("http"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_plain_http_with_a_port() {
        let parsed = |url| endpoint(url).map(|url| url.to_string());
        assert_eq!(parsed("http://[::1]:4318").unwrap(), "http://[::1]:4318/v1/traces");
        assert_eq!(parsed("http://c:1/otlp/v1/traces").unwrap(), "http://c:1/otlp/v1/traces");
        for invalid in ["", "c:4318", "http://c", "https://c:4318", "http://user:secret@c:1"] {
            assert_eq!(parsed(invalid), None, "{invalid}");
        }
    }
}
