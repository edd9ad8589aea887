//! The definition of one admin route: its paths, access policy and handler.

use std::sync::Arc;

use axum::response::Response;
use axum::routing::MethodRouter;

use super::access::Access;
use super::cross_site::HostPolicy;
use super::failure::{RequestRejection, failure};
use super::parameters::ParameterSource;
use super::state::AdminContext;
use super::{commands, page};
use crate::restore::Restorer;

/// The default path prefix of Apache's commands (`admin.commandURL`).
pub(super) const COMMANDS: &str = "/commands";

/// One route of the admin port: its method, path, access policy and handler.
#[derive(Debug, Clone, Copy)]
pub struct AdminRoute {
    /// The HTTP method, `GET` or `POST`.
    pub method: &'static str,
    /// The URL path. For an Apache command, it is relative to `admin.commandURL`.
    pub(super) path: &'static str,
    /// Apache's short names for a command. docs/reference/access.md does not list them.
    aliases: &'static [&'static str],
    /// Who may use the route.
    pub access: Access,
    /// The description of the route in docs/reference/access.md.
    pub description: &'static str,
    /// The operation name in the audit log; `None` if the route is not audited.
    pub(super) audit_operation: Option<&'static str>,
    /// The `Host` and cross-site checks that apply to the route.
    pub(super) host_policy: HostPolicy,
    /// Whether the route is available while the server is still loading its data directory.
    pub(super) available_while_loading: bool,
    pub(super) parameters: ParameterSource,
    handler: RouteHandler,
}

/// The kind of handler behind an admin route.
#[derive(Debug, Clone, Copy)]
enum RouteHandler {
    /// A Quorate endpoint, with the function that builds its handler.
    Native(fn(&HandlerState) -> MethodRouter),
    /// One of Apache's admin commands.
    Command,
}

/// The state from which the handlers of all admin routes are built.
#[derive(Debug)]
pub(super) struct HandlerState {
    pub(super) admin: Arc<AdminContext>,
    pub(super) page: Arc<page::UiState>,
    pub(super) restorer: Restorer,
    pub(super) commands: commands::CommandState,
}

impl AdminRoute {
    pub(super) const fn get(
        path: &'static str,
        access: Access,
        description: &'static str,
        handler: fn(&HandlerState) -> MethodRouter,
    ) -> Self {
        Self {
            method: "GET",
            path,
            access,
            description,
            audit_operation: None,
            host_policy: HostPolicy::KnownHost,
            available_while_loading: false,
            aliases: &[],
            parameters: ParameterSource::None,
            handler: RouteHandler::Native(handler),
        }
    }

    pub(super) const fn post(
        path: &'static str,
        access: Access,
        audit_operation: &'static str,
        description: &'static str,
        handler: fn(&HandlerState) -> MethodRouter,
    ) -> Self {
        Self {
            method: "POST",
            audit_operation: Some(audit_operation),
            ..Self::get(path, access, description, handler)
        }
    }

    pub(super) const fn command(
        path: &'static str,
        aliases: &'static [&'static str],
        access: Access,
        description: &'static str,
    ) -> Self {
        Self {
            method: "GET",
            path,
            access,
            description,
            audit_operation: None,
            host_policy: HostPolicy::KnownHost,
            available_while_loading: false,
            aliases,
            parameters: ParameterSource::Unchecked,
            handler: RouteHandler::Command,
        }
    }

    pub(super) const fn with_parameters_in(self, parameters: ParameterSource) -> Self {
        Self { parameters, ..self }
    }

    pub(super) const fn with_post_method(self) -> Self {
        Self {
            method: "POST",
            ..self
        }
    }

    pub(super) const fn with_host_policy(self, host_policy: HostPolicy) -> Self {
        Self {
            host_policy,
            ..self
        }
    }

    pub(super) const fn available_while_loading(self) -> Self {
        Self {
            available_while_loading: true,
            ..self
        }
    }

    pub(super) const fn audited_as(self, operation: &'static str) -> Self {
        Self {
            audit_operation: Some(operation),
            ..self
        }
    }

    /// Returns the full URL path, assuming the default `admin.commandURL` for Apache's commands.
    #[must_use]
    pub fn path(&self) -> String {
        let url = match self.handler {
            RouteHandler::Native(_) => "",
            RouteHandler::Command => COMMANDS,
        };
        format!("{url}{}", self.path)
    }

    /// Returns the route's path and alias paths, each with its handler. `url` is the path prefix of Apache's commands.
    pub(super) fn handlers(&self, shared: &HandlerState, url: &str) -> Vec<(String, MethodRouter)> {
        let with_handler = |path: &&'static str| match self.handler {
            RouteHandler::Native(build) => ((*path).to_owned(), build(shared)),
            RouteHandler::Command => {
                let (name, alias) = (strip_slash(self.path), strip_slash(path));
                (
                    format!("{url}{path}"),
                    commands::handler(&shared.commands, name, alias),
                )
            }
        };
        std::iter::once(&self.path)
            .chain(self.aliases)
            .map(with_handler)
            .collect()
    }

    /// Returns the name of the Apache command, or `None` if the route is a Quorate endpoint.
    pub(super) fn command_name(&self) -> Option<&'static str> {
        matches!(self.handler, RouteHandler::Command).then(|| strip_slash(self.path))
    }

    /// Builds the response to a rejected request, in Apache's format for a command and in Quorate's format otherwise.
    pub(super) fn rejection_response(
        &self,
        RequestRejection { status, reason }: RequestRejection,
    ) -> Response {
        match self.handler {
            RouteHandler::Native(_) => failure(status, reason),
            RouteHandler::Command => {
                commands::error_response(status, strip_slash(self.path), &reason)
            }
        }
    }
}

/// Strips the leading slash from a path.
fn strip_slash(path: &'static str) -> &'static str {
    path.strip_prefix('/').unwrap_or(path)
}
