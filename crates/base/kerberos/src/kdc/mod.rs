//! The client's KDC exchanges (RFC 4120, 3.1 and 3.3): obtaining and renewing a TGT, and getting
//! service tickets, including cross-realm trusts and referrals (RFC 6806).

pub(crate) mod dns;
mod net;
mod refusal;
pub(crate) mod secret;
#[cfg(test)]
mod tests;
mod transport;

use std::sync::Arc;

use ottla_wire::common::clock::Clock;

use self::refusal::{BAD_INTEGRITY, PREAUTH_FAILED, PREAUTH_REQUIRED};
use self::secret::Secret;
use self::transport::Transport;
use crate::config::Config;
use crate::credential::{Credential, unique_timestamp};
use crate::crypto::{Enctype, Usage, random_number};
use crate::error::{Error, Kind, clock_skew};
use crate::messages::{
    AS_REQ, ApRequest, Authenticator, EncKdcReplyPart, EncryptedData, EtypeInfo, KdcReply,
    KdcRequest, KrbError, PA_ENC_TIMESTAMP, PA_FX_COOKIE, PA_TGS_REQ, RENEWABLE, TGS_REQ,
    TypedData, flag,
};
use crate::principal::Principal;

/// KDC request options.
const CANONICALIZE: u32 = flag(15);
pub(crate) const RENEW: u32 = flag(30);

/// MIT's limit on the realms that one request may pass through.
const MAX_HOPS: usize = 10;

pub(crate) struct KdcClient {
    config: Arc<Config>,
    clock: Arc<dyn Clock>,
    transport: Transport,
}

impl KdcClient {
    pub(crate) fn new(config: Arc<Config>, clock: Arc<dyn Clock>) -> KdcClient {
        KdcClient {
            transport: Transport::new(config.clone()),
            config,
            clock,
        }
    }

    fn now(&self) -> i64 {
        self.clock.now_ms() / 1000
    }

    /// Requests a ticket-granting ticket. Tries the secret only once, to avoid an account lockout.
    pub(crate) async fn log_in(
        &self,
        client: &Principal,
        secret: &Secret<'_>,
    ) -> Result<Credential, Error> {
        let enctypes = &secret.enctypes(self.config.enctypes("default_tkt_enctypes")?)?;
        let service = &Principal::ticket_granting(&client.realm, &client.realm);
        let till = self.now() + self.config.ticket_lifetime_secs;
        let mut request = KdcRequest {
            options: 0,
            client: Some(client),
            service,
            till,
            nonce: random_number()?,
            enctypes,
        };

        let mut answer = self
            .transport
            .send(&client.realm, &request.write(AS_REQ, &[]))
            .await?;
        let mut hints = Vec::new();
        let mut preauth_key = None;

        if let Some(demand) = KrbError::read(&answer).filter(|error| error.code == PREAUTH_REQUIRED)
        {
            hints = EtypeInfo::find_all(&demand.padata);
            let common_enctype = hints
                .iter()
                .filter_map(|hint| Enctype::find(hint.enctype))
                .find(|enctype| enctypes.contains(enctype));
            // With no type in common, name the account's type in the error if it is not AES.
            if let (None, Some(hint)) = (common_enctype, hints.first()) {
                Enctype::require(hint.enctype, &format!("the account {client}"))?;
            }

            let key = secret
                .keys(client, common_enctype.unwrap_or(enctypes[0]), &hints)
                .await?
                .swap_remove(0);
            let timestamp = EncryptedData::new(
                &key,
                Usage::Timestamp,
                &unique_timestamp(self.clock.now_ms()).write(),
            )?;
            let mut padata: Vec<TypedData> = demand
                .padata
                .into_iter()
                .filter(|data| data.kind == PA_FX_COOKIE)
                .collect();
            padata.push(TypedData {
                kind: PA_ENC_TIMESTAMP,
                bytes: timestamp.write(),
            });

            request.nonce = random_number()?;
            preauth_key = Some(key);
            answer = self
                .transport
                .send(&client.realm, &request.write(AS_REQ, &padata))
                .await?;
        }

        if KrbError::read(&answer)
            .is_some_and(|error| [PREAUTH_FAILED, BAD_INTEGRITY].contains(&error.code))
        {
            // The KDC lists the account's usable keys. MIT's list is empty if there are none.
            let text = format!(
                "the KDC has no key for {client} of an AES type that krb5.conf and the keytab \
                 allow; give it AES keys"
            );
            return Err(if hints.is_empty() && preauth_key.is_some() {
                Error::with_kind(Kind::WrongSecret, &text)
            } else {
                secret.wrong_secret_error(client)
            });
        }

        let reply = self.reply(&answer, AS_REQ, client, service)?;
        // Without pre-authentication, or if its key does not fit, use the reply's encryption type.
        let mut plain = preauth_key.and_then(|key| reply.encrypted.open(&key, Usage::AsReply));
        if plain.is_none() {
            let enctype =
                Enctype::require(reply.encrypted.enctype, &format!("the account {client}"))?;
            if !enctypes.contains(&enctype) {
                return Err(reply_mismatch_error(service, "encryption type"));
            }
            hints.splice(..0, EtypeInfo::find_all(&reply.padata));
            plain = secret
                .keys(client, enctype, &hints)
                .await?
                .iter()
                .find_map(|key| reply.encrypted.open(key, Usage::AsReply));
        }

        let ticket = credential_from_reply(
            reply,
            &plain.ok_or_else(|| secret.wrong_secret_error(client))?,
            &request,
            client,
        )?;
        let ahead = ticket.times.start - self.now();

        if !ticket.service.eq_ignore_case(service) {
            Err(reply_mismatch_error(service, "service"))
        } else if ahead.abs() > self.config.clock_skew_secs {
            Err(clock_skew(&format!("the KDC of {}", client.realm), ahead))
        } else {
            Ok(ticket)
        }
    }

    pub(crate) async fn renew(&self, granting: &Credential) -> Result<Credential, Error> {
        let renewed = self
            .send_tgs_request(
                granting,
                &granting.service,
                RENEW | RENEWABLE,
                granting.times.renew_till,
            )
            .await?;
        if renewed.service.eq_ignore_case(&granting.service) {
            Ok(renewed)
        } else {
            Err(reply_mismatch_error(&granting.service, "service"))
        }
    }

    /// Gets a ticket for `service/host` in the realm that krb5.conf maps the host to. For unmapped
    /// hosts, tries the client's realm (following referrals) and then the default realm.
    pub(crate) async fn service_ticket(
        &self,
        granting: &Credential,
        service: &str,
        host: &str,
    ) -> Result<Credential, Error> {
        let mapped_realm = self.config.realm_of_host(host);
        let first_realm = mapped_realm.unwrap_or(&granting.client.realm);
        let result = self
            .follow_referrals(granting, Principal::service(service, host, first_realm))
            .await;
        match (
            result,
            self.config
                .default_realm()
                .filter(|realm| mapped_realm.is_none() && *realm != first_realm),
        ) {
            (Err(error), Some(realm)) if error.kind == Kind::UnknownService => self
                .follow_referrals(granting, Principal::service(service, host, realm))
                .await
                .map_err(|_| error),
            (result, _) => result,
        }
    }

    /// Gets a ticket for `service`, following referrals to other realms. `home` is the TGT of the
    /// client's own realm.
    async fn follow_referrals(
        &self,
        home: &Credential,
        mut service: Principal,
    ) -> Result<Credential, Error> {
        let mut granting = self.get_cross_realm_tgt(home, &service.realm).await?;
        for _ in 0..MAX_HOPS {
            let error = match self
                .send_tgs_request(&granting, &service, CANONICALIZE, granting.times.end)
                .await
            {
                Ok(ticket) if ticket.service.eq_ignore_case(&service) => return Ok(ticket),
                Ok(ticket) => match ticket
                    .service
                    .granted_realm()
                    .filter(|realm| !realm.eq_ignore_ascii_case(&service.realm))
                {
                    Some(realm) => {
                        service.realm = realm.to_owned();
                        granting = ticket;
                        continue;
                    }
                    None => reply_mismatch_error(&service, "service"),
                },
                Err(error) if error.kind == Kind::Other => error,
                Err(error) => return Err(error),
            };

            // Some KDCs reject CANONICALIZE, return the account's own name, or refer to themselves.
            // Retry without it, as MIT and Java do.
            let ticket = self
                .send_tgs_request(&granting, &service, 0, granting.times.end)
                .await?;
            return if ticket.service.eq_ignore_case(&service) {
                Ok(ticket)
            } else {
                Err(error)
            };
        }

        Err(too_many_hops(&service))
    }

    /// Returns a cross-realm TGT for `target`, via intermediate realms if needed.
    async fn get_cross_realm_tgt(
        &self,
        home: &Credential,
        target: &str,
    ) -> Result<Credential, Error> {
        let mut path = self.config.realms_between(&home.client.realm, target);
        path.push(target);

        let mut granting = home.clone();
        let mut ahead = &path[..];
        for _ in 0..MAX_HOPS {
            let here = granting
                .service
                .granted_realm()
                .ok_or_else(|| reply_mismatch_error(&granting.service, "service"))?;
            // Skip the realms up to the one that the current TGT is for.
            ahead = &ahead[ahead
                .iter()
                .rposition(|realm| realm.eq_ignore_ascii_case(here))
                .map_or(0, |at| at + 1)..];

            let Some(next) = ahead.first() else {
                return Ok(granting);
            };
            granting = self
                .send_tgs_request(
                    &granting,
                    &Principal::ticket_granting(next, here),
                    0,
                    granting.times.end,
                )
                .await?;
        }

        Err(too_many_hops(&Principal::ticket_granting(
            target,
            &home.client.realm,
        )))
    }

    /// Sends a TGS-REQ to the service's realm. The caller must check the ticket's service name.
    async fn send_tgs_request(
        &self,
        granting: &Credential,
        service: &Principal,
        options: u32,
        till: i64,
    ) -> Result<Credential, Error> {
        let client = &granting.client;
        let key = &granting.key;

        let enctypes = &self.config.enctypes("default_tgs_enctypes")?;
        let request = KdcRequest {
            options,
            client: None,
            service,
            till,
            nonce: random_number()?,
            enctypes,
        };

        let proof = TypedData {
            kind: PA_TGS_REQ,
            bytes: self.proof(granting, &request)?,
        };
        let answer = self
            .transport
            .send(&service.realm, &request.write(TGS_REQ, &[proof]))
            .await?;
        let reply = self.reply(&answer, TGS_REQ, client, service)?;
        let plain = reply
            .encrypted
            .open(key, Usage::TgsReply)
            .ok_or_else(|| reply_mismatch_error(service, "key"))?;
        credential_from_reply(reply, &plain, &request, client)
    }

    /// Returns the AP-REQ that authenticates a TGS request: the TGT, and an authenticator with a
    /// checksum of the request body.
    fn proof(&self, granting: &Credential, request: &KdcRequest<'_>) -> Result<Vec<u8>, Error> {
        let key = &granting.key;
        let authenticator = Authenticator {
            client: granting.client.clone(),
            checksum: Some(TypedData {
                kind: key.enctype().checksum_type(),
                bytes: key.checksum(Usage::TgsChecksum, &request.body()),
            }),
            time: unique_timestamp(self.clock.now_ms()),
            subkey: None,
            sequence: None,
            authorization: Vec::new(),
        };
        Ok(ApRequest::write(
            0,
            &granting.ticket,
            &EncryptedData::new(key, Usage::TgsAuthenticator, &authenticator.write())?,
        ))
    }

    /// Parses the answer to a request of message type `request`. A KRB-ERROR becomes an error.
    fn reply(
        &self,
        answer: &[u8],
        request: u8,
        client: &Principal,
        service: &Principal,
    ) -> Result<KdcReply, Error> {
        match KrbError::read(answer) {
            Some(error) => Err(refusal::to_user_error(
                &error,
                client,
                service,
                self.now(),
                self.config.clock_skew_secs,
            )),
            None => {
                KdcReply::read(answer, request).ok_or_else(|| reply_mismatch_error(service, "form"))
            }
        }
    }
}

/// Builds a credential from a KDC reply, after checking that it matches the request and client.
fn credential_from_reply(
    reply: KdcReply,
    plain: &[u8],
    request: &KdcRequest<'_>,
    client: &Principal,
) -> Result<Credential, Error> {
    let part = EncKdcReplyPart::read(plain)
        .ok_or_else(|| reply_mismatch_error(request.service, "form"))?;
    if part.nonce != request.nonce {
        return Err(reply_mismatch_error(request.service, "nonce"));
    }
    if !reply.client.eq_ignore_case(client) {
        return Err(reply_mismatch_error(request.service, "client"));
    }

    if !part
        .service
        .realm
        .eq_ignore_ascii_case(&request.service.realm)
    {
        return Err(reply_mismatch_error(request.service, "realm"));
    }

    let key = part
        .key
        .to_key(&format!("the session with {}", part.service))?;
    if !request.enctypes.contains(&key.enctype()) {
        return Err(reply_mismatch_error(request.service, "encryption type"));
    }

    Ok(Credential {
        client: reply.client,
        service: part.service,
        key,
        flags: part.flags,
        times: part.times,
        ticket: reply.ticket,
    })
}

fn reply_mismatch_error(service: &Principal, what: &str) -> Error {
    Error::new(format!(
        "the answer to the request for {service} has the wrong {what}; check that krb5.conf names \
         the realm's real KDC"
    ))
}

fn too_many_hops(service: &Principal) -> Error {
    Error::new(format!(
        "the referral path to {service} leads through more than {MAX_HOPS} realms; set its realm \
         in [domain_realm] and [capaths]"
    ))
}
