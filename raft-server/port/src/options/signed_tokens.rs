//! Tokens that prove a login by their signature (JWT, RFC 7519), with the claims that etcd has.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Number, Value, json};

use super::token_keys::{Keys, TokenKeyError, TokenKeys};

/// Tokens whose signature is known to be right. With more, all are verified again.
const VERIFIED_MAX: usize = 10_000;

/// Issues and verifies signed tokens. They need no state, so they are valid at every member and after a restart.
pub struct SignedTokens {
    settings: TokenKeys,
    keys: Keys,
    /// By the digests of the tokens: a signature costs more than most calls.
    verified: Mutex<HashMap<Bytes, Arc<Claims>>>,
}

/// What a token states.
#[derive(Deserialize, Debug)]
pub struct Claims {
    username: String,
    /// Of the users and roles, as `AuthStatus` reports it.
    revision: u64,
    /// Of the password. The tokens of other issuers lack it.
    generation: Option<u64>,
    #[serde(rename = "exp")]
    end: Option<Number>,
    #[serde(rename = "nbf")]
    begin: Option<Number>,
}

impl SignedTokens {
    /// Reads the keys.
    ///
    /// # Errors
    /// When a key is missing, cannot be read, or does not suit the method.
    pub fn load(settings: &TokenKeys) -> Result<Self, TokenKeyError> {
        Ok(Self { keys: settings.load()?, settings: settings.clone(), verified: Mutex::default() })
    }

    /// `revision` is that of `Users`, and `now` in seconds since 1970.
    pub fn issue(
        &self,
        (user, generation): (&str, u64),
        revision: u64,
        now: u64,
    ) -> Option<String> {
        let header = json!({ "alg": self.settings.method.name, "typ": "JWT" });
        let claims = json!({
            "username": user,
            "revision": revision + 1,
            "generation": generation,
            "exp": now.saturating_add(self.settings.lifetime.as_secs()),
        });
        let signed = [header, claims].map(|part| BASE64.encode(part.to_string())).join(".");
        let signature = self.keys.sign(signed.as_bytes())?;
        Some(format!("{signed}.{}", BASE64.encode(signature)))
    }

    /// The claims of a token with this digest, if its signature is right and it is valid now.
    pub fn claims(&self, token: &[u8], digest: &Bytes, now: u64) -> Option<Arc<Claims>> {
        let known = self.verified().get(digest).cloned();
        let claims = known.or_else(|| {
            let claims = Arc::new(self.verify(token)?);
            let mut verified = self.verified();
            if verified.len() >= VERIFIED_MAX {
                verified.clear();
            }
            verified.insert(digest.clone(), Arc::clone(&claims));
            Some(claims)
        })?;
        let is_ahead = |time: &Number| time.as_f64().is_some_and(|time| time > now as f64);
        (claims.end.as_ref().is_none_or(is_ahead) && !claims.begin.as_ref().is_some_and(is_ahead))
            .then_some(claims)
    }

    /// The settings choose the method, and nothing is parsed before the signature is verified.
    fn verify(&self, token: &[u8]) -> Option<Claims> {
        let (signed, signature) = str::from_utf8(token).ok()?.rsplit_once('.')?;
        if !self.keys.verify(signed.as_bytes(), &BASE64.decode(signature).ok()?) {
            return None;
        }
        let (header, claims) = signed.split_once('.')?;
        let header: Value = serde_json::from_slice(&BASE64.decode(header).ok()?).ok()?;
        let claims = serde_json::from_slice(&BASE64.decode(claims).ok()?).ok();
        claims.filter(|_| header["alg"] == self.settings.method.name)
    }

    fn verified(&self) -> MutexGuard<'_, HashMap<Bytes, Arc<Claims>>> {
        self.verified.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Claims {
    /// The account that the token proves. One without a generation ends with any change of users and roles, as in etcd.
    pub fn account(
        &self,
        revision: u64,
        generation_of: impl FnOnce(&str) -> Option<u64>,
    ) -> Option<(&str, u64)> {
        let current = || generation_of(&self.username).filter(|_| self.revision > revision);
        Some((&self.username, self.generation.or_else(current)?))
    }
}

impl fmt::Debug for SignedTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SignedTokens").field("settings", &self.settings).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::KeyPair;

    use super::*;

    fn load(
        method: &str,
        private: Option<&str>,
        public: Option<&str>,
    ) -> Result<SignedTokens, TokenKeyError> {
        let directory = tempfile::tempdir().unwrap();
        let file = |name: &str, text: &str| {
            std::fs::write(directory.path().join(name), text).unwrap();
            directory.path().join(name)
        };
        let mut settings = TokenKeys::new(method.parse().unwrap(), Duration::from_secs(10));
        settings.private_key = private.map(|text| file("private", text));
        settings.public_key = public.map(|text| file("public", text));
        SignedTokens::load(&settings)
    }

    fn claims(tokens: &SignedTokens, token: &str, now: u64) -> Option<Arc<Claims>> {
        tokens.claims(token.as_bytes(), &token.to_owned().into(), now)
    }

    const WEB: (&str, u64) = ("web", 4);

    #[test]
    fn token_is_valid_with_its_own_key_until_its_end() {
        for (method, algorithm) in [
            ("ES256", &rcgen::PKCS_ECDSA_P256_SHA256),
            ("ES384", &rcgen::PKCS_ECDSA_P384_SHA384),
            ("EdDSA", &rcgen::PKCS_ED25519),
        ] {
            let [own, other] = [(); 2].map(|()| KeyPair::generate_for(algorithm).unwrap());
            let (private, public) = (own.serialize_pem(), own.public_key_pem());
            let token =
                load(method, Some(&private), Some(&public)).unwrap().issue(WEB, 0, 100).unwrap();
            let verifier = load(method, None, Some(&public)).unwrap();
            assert_eq!(
                [109, 110].map(|now| claims(&verifier, &token, now).is_some()),
                [true, false]
            );
            assert_eq!(verifier.issue(WEB, 0, 100), None);
            let other = other.public_key_pem();
            assert!(claims(&load(method, None, Some(&other)).unwrap(), &token, 100).is_none());
            assert!(matches!(
                load(method, Some(&private), Some(&other)),
                Err(TokenKeyError::Mismatch(_))
            ));
            for (private, public) in [(Some(&*private), None), (None, Some(&*public))] {
                assert!(matches!(
                    load("RS256", private, public),
                    Err(TokenKeyError::Unsuited { .. })
                ));
            }
        }
    }

    #[test]
    fn changed_token_is_not_valid() {
        let tokens = load("HS256", Some("secret"), None).unwrap();
        let token = tokens.issue(WEB, 0, 100).unwrap();
        assert_eq!(claims(&tokens, &token, 100).unwrap().account(0, |_| None), Some(WEB));
        let [header, own, signature] = token.split('.').collect::<Vec<_>>()[..] else {
            panic!("{token}")
        };
        let root = BASE64.encode(r#"{"username":"root","revision":9}"#);
        let unsigned = BASE64.encode(r#"{"alg":"none"}"#);
        for changed in
            [format!("{header}.{root}.{signature}"), format!("{unsigned}.{own}."), "..".into()]
        {
            assert!(claims(&tokens, &changed, 100).is_none(), "{changed}");
        }
    }

    #[test]
    fn token_of_another_issuer_ends_with_the_next_change_of_users() {
        let claims: Claims = serde_json::from_str(r#"{"username":"web","revision":7}"#).unwrap();

        for (revision, expected) in [(6, Some(WEB)), (7, None)] {
            assert_eq!(claims.account(revision, |_| Some(4)), expected);
        }
    }
}
