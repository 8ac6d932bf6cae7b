//! The operations listener: metrics, probes, settings and logs.

use std::net::IpAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::routing::{get, post};
use http::header::{AUTHORIZATION, CONTENT_TYPE, HOST, ORIGIN};
use http::{HeaderValue, Request, Response, Uri};
use tower::ServiceExt;
use ursula_common::operations_token::{OperationsRequest, OperationsToken, TokenProblem};
use ursula_common::{config, logs, metrics, process};
use ursula_protocol::{self as protocol, Context, ProtocolError};

use crate::app::App;
use crate::http::handlers;

/// The pages, and the token that they need.
#[derive(Clone)]
pub(super) struct Operations {
    routes: Router,
    token: OperationsToken,
    listener: IpAddr,
}

impl Operations {
    pub(super) fn new(gateway: &Arc<App>) -> Operations {
        let listener = gateway.config.operations_listen.ip();
        Operations { routes: routes(gateway), token: gateway.operations_token.clone(), listener }
    }

    pub(super) async fn answer(self, request: Request<Body>) -> Response<Body> {
        if request.headers().contains_key(ORIGIN) && !request.method().is_safe() {
            return protocol::rejection(&ProtocolError::OriginNotAllowed).map(Body::from);
        }

        let [host, authorization] =
            [HOST, AUTHORIZATION].map(|name| request.headers().get(name).map(HeaderValue::as_bytes));
        let asked = OperationsRequest { listener: self.listener, path: request.uri().path(), host, authorization };
        let refuse = |code, problem: TokenProblem| {
            protocol::rejection(&ProtocolError::TokenRefused { code, message: problem.to_string() }).map(Body::from)
        };

        match self.token.admit(asked) {
            Ok(()) => Box::pin(self.routes.oneshot(request)).await.unwrap_or_else(|never| match never {}),
            Err(TokenProblem::Missing) => protocol::rejection(&ProtocolError::TokenMissing).map(Body::from),
            Err(problem @ TokenProblem::Wrong) => refuse("token_malformed", problem),
            Err(problem @ TokenProblem::NotConfigured) => refuse(ProtocolError::TokenMissing.code(), problem),
        }
    }
}

fn routes(gateway: &Arc<App>) -> Router {
    let app = gateway.clone();
    let open = match gateway.config.is_open_to_network() {
        true => "# The server is open: everybody who reaches it can read, write and delete all streams.\n",
        false => "",
    };
    let settings = format!("{open}{}", config::shown(&gateway.config));
    Router::new()
        .route(
            "/metrics",
            get(move || std::future::ready(([(CONTENT_TYPE, metrics::CONTENT_TYPE)], app.render_metrics()))),
        )
        .route("/settings", get(move || std::future::ready(settings.clone())))
        .route("/process", get(async || process::page()))
        .route("/webhook-keys", post(rotate_webhook_keys))
        .route("/log", get(async || logs::recent()).put(set_log_filter))
        .fallback(handlers::serve_probe)
        .with_state(gateway.clone())
}

async fn rotate_webhook_keys(State(gateway): State<Arc<App>>) -> Response<Body> {
    match gateway.subscriptions.rotate_keys().await {
        Ok(keys) => protocol::control::jwks(keys).map(Body::from),
        Err(error) => protocol::error(&error, Context::default()).map(Body::from),
    }
}

async fn set_log_filter(uri: Uri) -> Response<Body> {
    match logs::set_filter(uri.query()) {
        Ok(said) => Response::new(Body::from(said)),
        Err(problem) => protocol::rejection(&ProtocolError::InvalidQuery { name: "filter", problem }).map(Body::from),
    }
}
