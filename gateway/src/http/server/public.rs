//! The router of the public listener: fixed paths are routes, and the protocol is one service behind them.
//!
//! Routes are services instead of `get(handler)`. A method router of axum adds `Content-Length: 0` to each empty
//! response, which is wrong for a 304, and for the `HEAD` of a stream.
//!
//! A `POST` bypasses the router, which would cost an append 10 % more CPU. So a layer around the router does not see appends, and
//! what every request needs belongs in `http/handlers.rs`.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use futures_util::future::BoxFuture;
use http::{Method, Request, Response};
use tower::{ServiceExt, service_fn};

use super::places::ConnectionPlace;
use crate::app::App;
use crate::http::handlers::{self, FixedHandler, console, probes};

/// What the clients of a gateway can reach.
#[derive(Clone)]
pub(super) struct Public {
    routes: Router,
    gateway: Arc<App>,
}

impl Public {
    pub(super) fn new(gateway: &Arc<App>) -> Public {
        Public { routes: routes(gateway), gateway: gateway.clone() }
    }

    pub(super) async fn answer(
        &self,
        place: Option<&Arc<ConnectionPlace>>,
        mut request: Request<Body>,
    ) -> Response<Body> {
        if let Some(hosts) = &self.gateway.hosts
            && let Err(rejection) = hosts.check(request.uri(), request.headers())
        {
            return handlers::refuse_connection(rejection);
        }

        // No fixed path takes a `POST`, so appends need not pay for the router.
        if request.method() == Method::POST {
            return handlers::serve(&self.gateway, place.map(Arc::as_ref), request).await;
        }
        if let Some(place) = place {
            request.extensions_mut().insert(place.clone());
        }
        let Ok(response) = self.routes.clone().oneshot(request).await;
        response
    }
}

fn routes(gateway: &Arc<App>) -> Router {
    let service = |handler: Option<FixedHandler>| {
        let gateway = gateway.clone();
        service_fn(move |request| call(gateway.clone(), handler, request))
    };
    let get = |handler: FixedHandler| service(Some(handler));
    let protocol = service(None);
    Router::new()
        .route_service("/health", get(probes::health))
        .route_service("/ready", get(probes::ready))
        .route_service("/", get(console::entrance))
        .route_service("/console", get(console::entrance))
        .route_service("/console/", get(console::file))
        .route_service("/console/{*file}", get(console::file))
        .fallback_service(protocol)
}

/// Calls the handler of a fixed path for `GET` and `HEAD`, and otherwise the protocol, which also answers preflights
/// and refuses wrong methods.
fn call(
    gateway: Arc<App>,
    handler: Option<FixedHandler>,
    mut request: Request<Body>,
) -> BoxFuture<'static, Result<Response<Body>, Infallible>> {
    let place: Option<Arc<ConnectionPlace>> = request.extensions_mut().remove();
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    match handler {
        Some(handler) if is_read => {
            let peer = place.and_then(|place| place.peer);
            Box::pin(async move { Ok(handlers::serve_fixed(&gateway, peer, request, handler).await) })
        }
        _ => Box::pin(async move { Ok(handlers::serve(&gateway, place.as_deref(), request).await) }),
    }
}

#[cfg(test)]
mod tests;
