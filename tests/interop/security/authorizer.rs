//! Reads ACLs and authorization requests from stdin, and prints our authorizer's decisions.
//!
//! `tests/interop/security_acls.py` documents the input format and compares the results with
//! Kafka's `StandardAuthorizer`. `--networks` enables Kafka 4.4's CIDR host matching.

use std::io::{self, BufWriter, Write};

use anyhow::{Context, bail};
use ottla_security::acl::{
    ALLOW_EVERYONE_IF_NO_ACL_FOUND, Acl, Authorizer, Resource, SUPER_USERS, host_text,
};
use ottla_security::principal::Principal;
use ottla_security::settings::Settings;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::acls::{AclOperation, AclPermissionType, PatternType, ResourceType};

fn main() -> anyhow::Result<()> {
    let mut authorizer = Authorizer::default();
    let mut out = BufWriter::new(io::stdout());
    for line in io::stdin().lines() {
        let line = line?;
        match line.split('\t').collect::<Vec<_>>()[..] {
            ["new", users, is_open] => {
                authorizer = Authorizer::new(&Settings::from_iter([
                    (SUPER_USERS, users),
                    (ALLOW_EVERYONE_IF_NO_ACL_FOUND, is_open),
                ]))?;
                authorizer.set_matches_networks(std::env::args().any(|word| word == "--networks"));
            }
            [
                "add",
                id,
                resource_type,
                name,
                pattern_type,
                principal,
                host,
                operation,
                permission_type,
            ] => {
                let acl = Acl {
                    resource_type: ResourceType::parse(resource_type)
                        .context("not a resource type")?,
                    resource_name: name.to_owned(),
                    pattern_type: PatternType::parse(pattern_type).context("not a pattern type")?,
                    principal: principal.to_owned(),
                    host: host.to_owned(),
                    operation: AclOperation::parse(operation).context("not an operation")?,
                    permission_type: AclPermissionType::parse(permission_type)
                        .context("not a permission type")?,
                };
                authorizer.insert(Uuid::from_u128(id.parse()?), acl);
            }
            ["remove", id] => authorizer.remove(Uuid::from_u128(id.parse()?)),
            ["ask", principal, address, operation, resource_type, name] => {
                let principal = Principal::parse(principal).context("not a principal")?;
                let host = host_text(address.parse()?);
                let operation = AclOperation::parse(operation).context("not an operation")?;
                let resource_type =
                    ResourceType::parse(resource_type).context("not a resource type")?;

                let decision = authorizer.decide(
                    &principal,
                    &host,
                    operation,
                    Resource {
                        resource_type,
                        name,
                    },
                );

                writeln!(
                    out,
                    "{} {} {decision}",
                    decision.is_allowed(),
                    authorizer.allows_any(&principal, &host, operation, resource_type)
                )?;
            }
            _ => bail!("cannot read {line}"),
        }
    }

    Ok(out.flush()?)
}
