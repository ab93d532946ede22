//! The rules for the tokens of users.

use raft_server_port::options::{ServiceOptions, TokenKeys};

use super::findings::{Findings, Problem, Warning};
use crate::config::auth_token::AuthToken;
use crate::config::settings::Settings;

/// The keys of signed tokens. For simple ones it sets the idle time.
pub(super) fn keys(
    settings: &Settings,
    services: &mut ServiceOptions,
    findings: &mut Findings,
) -> Option<TokenKeys> {
    let parsed = AuthToken::parse(settings.auth_token.as_deref()?);
    let (token, unknown) =
        parsed.map_err(|reason| findings.problems.push(Problem::AuthToken(reason))).ok()?;
    findings.warnings.extend(unknown.into_iter().map(Warning::TokenOption));
    match token {
        AuthToken::Signed(keys) => Some(keys),
        AuthToken::Simple(time) => {
            services.token_idle_time_max = time.unwrap_or(services.token_idle_time_max);
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn checked(text: &str) -> (Option<TokenKeys>, u64, Findings) {
        let settings = Settings { auth_token: Some(text.to_owned()), ..Settings::default() };
        let (mut services, mut findings) = (ServiceOptions::default(), Findings::default());
        let keys = keys(&settings.relative_to(Path::new("/etc")), &mut services, &mut findings);
        (keys, services.token_idle_time_max.as_secs(), findings)
    }

    #[test]
    fn tokens_are_set_in_the_syntax_of_etcd() {
        let (keys, _, findings) = checked("jwt,priv-key=a.pem,sign-method=RS256,ttl=1h30m,x=y");
        let keys = keys.unwrap();
        assert_eq!((keys.private_key, keys.lifetime.as_secs()), (Some("/etc/a.pem".into()), 5400));
        assert_eq!(findings.warnings, [Warning::TokenOption("x".to_owned())]);
        assert_eq!(
            ["simple", "simple,ttl=7s", "simple,ttl=1d"].map(|text| checked(text).1),
            [300, 7, 86_400]
        );
        for text in
            ["", "jwt", "jwt,sign-method=none", "simple,ttl", "simple,ttl=5", "simple,a=1,a=2"]
        {
            assert!(matches!(checked(text).2.problems[..], [Problem::AuthToken(_)]), "{text}");
        }
    }
}
