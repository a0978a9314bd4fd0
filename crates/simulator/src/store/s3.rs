//! A fault-free S3 bucket, without signature checks or multipart uploads (segments are small).

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use jiff::Timestamp;

use super::http::{Request, Response};
use crate::kernel::WALL_OFFSET_NS;

/// Far below S3's 1,000 keys, so that pagination is exercised.
const KEYS_PER_PAGE: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Get,
    Head,
    Put,
    List,
    Delete,
}

impl Operation {
    pub(super) fn from_request(request: &Request) -> Result<Operation> {
        Ok(match &*request.method {
            "GET" if request.query.contains_key("list-type") => Operation::List,
            "POST" if request.query.contains_key("delete") => Operation::Delete,
            "GET" if request.query.is_empty() => Operation::Get,
            "PUT" if request.query.is_empty() => Operation::Put,
            "HEAD" => Operation::Head,
            "DELETE" => Operation::Delete,
            _ => bail!("the store does not know {request:?}; add it to store/s3.rs"),
        })
    }
}

pub(super) fn error(status: u16, code: &str) -> Response {
    Response::new(
        status,
        format!("<Error><Code>{code}</Code><Message>{code}</Message></Error>"),
    )
}

/// Returns the keys that a request names, or the prefix of a listing.
pub(super) fn keys(request: &Request) -> Vec<String> {
    // A POST is a batch deletion.
    if request.method == "POST" {
        let body = String::from_utf8_lossy(&request.body);
        return body
            .split("<Key>")
            .skip(1)
            .filter_map(|rest| Some(rest.split_once("</Key>")?.0.to_owned()))
            .collect();
    }
    // The path is `/BUCKET/KEY`.
    let in_path = || {
        request
            .path
            .splitn(3, '/')
            .nth(2)
            .unwrap_or_default()
            .to_owned()
    };
    vec![request.query.get("prefix").cloned().unwrap_or_else(in_path)]
}

#[derive(Clone)]
pub(super) struct Object {
    pub(super) content: Bytes,
    modified: Timestamp,
    tag: String,
}

#[derive(Clone, Default)]
pub(super) struct Bucket {
    pub(super) objects: BTreeMap<String, Object>,
    writes: u64,
}

impl Bucket {
    pub(super) fn answer(&mut self, request: &Request, now_ns: u64) -> Result<Response> {
        let keys = keys(request);
        let key = keys.first().context("a request without a key")?;
        match Operation::from_request(request)? {
            Operation::Get | Operation::Head => self.get(key, request),
            Operation::Put => self.put(key, request, now_ns),
            Operation::List => Ok(self.list(key, request)),
            Operation::Delete => {
                self.objects.retain(|key, _| !keys.contains(key));
                let deleted: Vec<String> = keys
                    .iter()
                    .map(|key| format!("<Deleted><Key>{key}</Key></Deleted>"))
                    .collect();
                Ok(match &*request.method {
                    "POST" => Response::new(
                        200,
                        format!("<DeleteResult>{}</DeleteResult>", deleted.concat()),
                    ),
                    _ => Response::new(204, ""),
                })
            }
        }
    }

    fn get(&self, key: &str, request: &Request) -> Result<Response> {
        let Some(Object {
            content,
            modified,
            tag,
        }) = self.objects.get(key)
        else {
            return Ok(error(404, "NoSuchKey"));
        };

        let response = match request
            .headers
            .get("range")
            .and_then(|range| range.strip_prefix("bytes=")?.split_once('-'))
        {
            None => Response::new(200, &content[..]),
            Some((first, last)) => {
                let first = first.parse::<usize>()?;
                let len = content.len();
                if first >= len {
                    return Ok(error(416, "InvalidRange"));
                }
                let last = last.parse().unwrap_or(usize::MAX).min(len - 1);
                Response::new(206, &content[first..=last])
                    .with("Content-Range", &format!("bytes {first}-{last}/{len}"))
            }
        };

        Ok(response.with("ETag", tag).with(
            "Last-Modified",
            &modified.strftime("%a, %d %b %Y %H:%M:%S GMT").to_string(),
        ))
    }

    fn put(&mut self, key: &str, request: &Request, now_ns: u64) -> Result<Response> {
        let old_tag = self.objects.get(key).map(|object| &object.tag);
        let has_changed = request
            .headers
            .get("if-match")
            .is_some_and(|tag| Some(tag) != old_tag);
        if has_changed || (request.headers.contains_key("if-none-match") && old_tag.is_some()) {
            return Ok(error(412, "PreconditionFailed"));
        }

        self.writes += 1;
        let tag = format!("\"{}\"", self.writes);
        let modified = Timestamp::from_nanosecond((WALL_OFFSET_NS + now_ns).into())?;
        let response = Response::new(200, "").with("ETag", &tag);

        self.objects.insert(
            key.to_owned(),
            Object {
                content: request.body.clone(),
                modified,
                tag,
            },
        );

        Ok(response)
    }

    fn list(&self, prefix: &str, request: &Request) -> Response {
        let after = request
            .query
            .get("continuation-token")
            .or(request.query.get("start-after"))
            .map_or("", String::as_str);
        let has_folders = request.query.contains_key("delimiter");
        let names = self.objects.keys().filter_map(|key| {
            let slash = key.strip_prefix(prefix)?.find('/').filter(|_| has_folders);
            Some(slash.map_or(&key[..], |at| &key[..=prefix.len() + at]))
        });
        let names: BTreeSet<&str> = names.filter(|name| *name > after).collect();
        let mut objects = String::new();
        let mut folders = String::new();
        let mut next_page_token = String::new();

        for name in names.iter().take(KEYS_PER_PAGE) {
            if let Some(Object {
                content, modified, ..
            }) = self.objects.get(*name)
            {
                let size = content.len();
                objects += &format!(
                    "<Contents><Key>{name}</Key><Size>{size}</Size>\
                     <LastModified>{modified:.3}</LastModified></Contents>"
                );
            } else {
                folders += &format!("<CommonPrefixes><Prefix>{name}</Prefix></CommonPrefixes>");
            }

            if names.len() > KEYS_PER_PAGE {
                next_page_token = format!("<NextContinuationToken>{name}</NextContinuationToken>");
            }
        }

        Response::new(
            200,
            format!("<ListBucketResult>{objects}{folders}{next_page_token}</ListBucketResult>"),
        )
    }
}
