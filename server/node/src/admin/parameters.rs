//! Refuses a `POST` with a parameter that its route does not know. The parameter may ask for a check, such as
//! `instanceId`, and the change must not run without it.
//!
//! A route reads its parameters from one place, into a type that denies unknown fields. The other place must be empty.

use axum::body::{Body, to_bytes};
use axum::extract::{FromRequestParts, Query};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use serde::de::DeserializeOwned;

use super::failure::{RequestRejection, failure};

/// The part of a `POST` request from which a route reads its parameters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ParameterSource {
    /// The route has no parameters.
    None,
    Query,
    Body,
    /// Apache's commands ignore unknown parameters.
    Unchecked,
}

impl ParameterSource {
    /// Rejects a `POST` with a query or a body that the route would not read. Returns the body for the route.
    pub(super) async fn check(self, request: &Parts, body: Body) -> Result<Body, RequestRejection> {
        let has_query = request.uri.query().is_some_and(|query| !query.is_empty());
        let why = match self {
            _ if request.method != Method::POST => return Ok(body),
            Self::Body if has_query => {
                "this route reads no query; put its parameters into the JSON body"
            }
            Self::Body | Self::Unchecked => return Ok(body),
            // Only reading a chunked body shows whether it is empty.
            Self::None | Self::Query => match (self, to_bytes(body, 0).await) {
                (Self::Query, Ok(_)) => return Ok(Body::empty()),
                (Self::Query, Err(_)) => {
                    "this route reads no body; put its parameters into the URL, after a ?"
                }
                (_, Ok(_)) if !has_query => return Ok(Body::empty()),
                _ => "this route has no parameters; send it without a query and a body",
            },
        };
        Err(RequestRejection::new(StatusCode::BAD_REQUEST, why))
    }
}

/// Extracts the query as [`Query`] does, and answers a malformed one in the error format of the admin API.
pub(super) struct QueryParameters<T>(pub(super) T);

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for QueryParameters<T> {
    type Rejection = Response;

    async fn from_request_parts(request: &mut Parts, _: &S) -> Result<Self, Response> {
        match Query::try_from_uri(&request.uri) {
            Ok(Query(parameters)) => Ok(Self(parameters)),
            Err(rejection) => Err(failure(rejection.status(), rejection.body_text())),
        }
    }
}
