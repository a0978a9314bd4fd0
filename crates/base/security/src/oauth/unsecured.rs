//! Creates unsigned tokens from a client's JAAS options, for testing only.
//! Source: `OAuthBearerUnsecuredLoginCallbackHandler`.

use serde_json::{Value, json};

use super::jwt;
use crate::jaas::LoginModule;
use crate::secret::Secret;

pub(super) struct UnsecuredLogin {
    claims: Value,
    lifetime_seconds: i32,
}

impl UnsecuredLogin {
    pub(super) fn new(module: &LoginModule) -> Result<UnsecuredLogin, String> {
        let mut claims: Value = module.below("unsecuredLoginStringClaim_").collect();
        for (name, value) in module.below("unsecuredLoginNumberClaim_") {
            claims[name] = json!(
                value
                    .trim()
                    .parse::<f64>()
                    .map_err(|_| format!("unsecuredLoginNumberClaim_{name} is not a number"))?
            );
        }

        for (name, value) in module.below("unsecuredLoginListClaim_") {
            // The first character is the delimiter.
            claims[name] = value
                .chars()
                .next()
                .into_iter()
                .flat_map(|delimiter| value.split_terminator(delimiter).skip(1))
                .collect();
        }

        if claims.get("iat").or(claims.get("exp")).is_some() {
            return Err(
                "the claims iat and exp cannot be set; use unsecuredLoginLifetimeSeconds"
                    .to_owned(),
            );
        }

        let subject_claim = module
            .text("unsecuredLoginPrincipalClaimName")
            .unwrap_or("sub");
        if claims[subject_claim]
            .as_str()
            .is_none_or(|name| name.trim().is_empty())
        {
            return Err(format!(
                "an unsecured token needs a user: add \
                 unsecuredLoginStringClaim_{subject_claim}=\"NAME\""
            ));
        }

        let lifetime = module
            .text("unsecuredLoginLifetimeSeconds")
            .unwrap_or("3600");
        Ok(UnsecuredLogin {
            claims,
            lifetime_seconds: lifetime
                .parse()
                .map_err(|_| "unsecuredLoginLifetimeSeconds is not a valid number")?,
        })
    }

    pub(super) fn token(&self, now_ms: i64) -> Secret {
        let mut claims = self.claims.clone();
        claims["iat"] = json!(now_ms / 1000);
        claims["exp"] = json!(now_ms as f64 / 1000.0 + f64::from(self.lifetime_seconds));
        Secret::new(jwt::signed_part(&json!({"alg": "none"}), &claims) + ".")
    }
}
