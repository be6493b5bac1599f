use proptest::prelude::*;

use super::*;

fn table() -> RouteTable {
    RouteTable::new(all().collect::<Vec<_>>().into_iter())
}

fn find(verb: RouteMethod, path: &str) -> Option<(String, Vec<(&'static str, String)>)> {
    let table = table();
    let (actor, rest) = Actor::split_path(path);
    match table.find(actor, Some(verb), rest) {
        RouteMatch::Route(route, params) => Some((route.path.to_owned(), params)),
        RouteMatch::OtherMethods(_) | RouteMatch::Nothing => None,
    }
}

#[test]
fn first_segment_selects_actor() {
    assert_eq!(Actor::split_path("/node/commit"), (Actor::Node, "/commit"));
    assert_eq!(Actor::split_path("/app/contracts/"), (Actor::App, "/contracts/"));
    assert_eq!(Actor::split_path("/gov/x"), (Actor::Gov, "/x"));
    for whole in ["/nope", "/NODE/commit", "//node/commit", "/node%2Fcommit", "/node", "/nodes/x", "*", ""] {
        assert_eq!(Actor::split_path(whole), (Actor::App, whole));
    }
}

#[test]
fn path_must_start_with_slash() {
    assert!(find(RouteMethod::Put, "/contracts/c1").is_some());
    for rootless in ["contracts/c1", "*/contracts/c1", "+app/contracts/c1"] {
        assert_eq!(find(RouteMethod::Put, rootless), None, "{rootless}");
    }
}

#[test]
fn path_parameters_are_not_decoded() {
    let (path, params) = find(RouteMethod::Put, "/app/contracts/a%20b%2Fc").unwrap();
    assert_eq!((path.as_str(), params), ("/contracts/{contractId}", vec![("contractId", "a%20b%2Fc".to_owned())]));
    assert!(find(RouteMethod::Put, "/app/contracts/").is_none());
    assert!(find(RouteMethod::Put, "/app/contracts/a/b").is_none());
    assert_eq!(find(RouteMethod::Get, "/contracts").unwrap().0, "/contracts");
}

#[test]
fn literal_suffix_terminates_parameter() {
    let (path, params) = find(RouteMethod::Post, "/gov/members/proposals/p1:withdraw").unwrap();
    assert_eq!(
        (path.as_str(), params),
        ("/members/proposals/{proposalId}:withdraw", vec![("proposalId", "p1".into())])
    );
    let (_, params) = find(RouteMethod::Post, "/gov/members/proposals/p1/ballots/m1:submit").unwrap();
    assert_eq!(params, [("proposalId", "p1".to_owned()), ("memberId", "m1".to_owned())]);
    assert_eq!(find(RouteMethod::Get, "/gov/members/proposals/p1").unwrap().0, "/members/proposals/{proposalId}");
    assert_eq!(find(RouteMethod::Post, "/gov/members/proposals:create").unwrap().0, "/members/proposals:create");
    assert!(find(RouteMethod::Post, "/gov/members/proposals/:withdraw").is_none());
}

/// Every route that modifies state must be marked as a write. Otherwise its response could be rejected for lack of
/// memory after the commit, and the client would not learn of the change.
#[test]
fn mutating_routes_are_marked_as_writes_for_any_handler() {
    let writes = |verb: RouteMethod, path: &str| {
        let (actor, rest) = Actor::split_path(path);
        match table().find(actor, Some(verb), rest) {
            RouteMatch::Route(route, _) => route.writes(),
            RouteMatch::OtherMethods(_) | RouteMatch::Nothing => panic!("no route {path}"),
        }
    };
    for path in ["/app/entries", "/app/proposals/p/statement", "/node/snapshot:create", "/gov/members/proposals:create"]
    {
        assert!(writes(RouteMethod::Post, path), "{path}");
    }
    assert!(writes(RouteMethod::Put, "/app/contracts/c"));
    for path in ["/app/entries", "/gov/members/proposals/p/effect", "/node/primary"] {
        assert!(!writes(RouteMethod::Get, path), "{path}");
    }
    for route in all() {
        let is_writer = matches!(
            route.handler,
            RouteHandler::Write(_) | RouteHandler::Attested(_) | RouteHandler::Signed(..) | RouteHandler::Join(_)
        );
        assert!(route.writes() || !is_writer, "{}", route.path);
    }
}

#[test]
fn literal_segments_take_precedence() {
    assert_eq!(find(RouteMethod::Get, "/node/network/nodes/self").unwrap().0, "/network/nodes/self");
    assert_eq!(find(RouteMethod::Get, "/node/network/nodes/abc").unwrap().0, "/network/nodes/{node_id}");
    assert_eq!(find(RouteMethod::Get, "/gov/service/transactions/commit").unwrap().0, "/service/transactions/commit");
}

#[test]
fn d29_deprecated_aliases_are_served() {
    const C: &str = "/contracts/c";
    let post = |path: &str| (RouteMethod::Post, path.replace("C/", &format!("{C}/")));
    let get = |path: &str| (RouteMethod::Get, path.replace("C/", &format!("{C}/")));
    let put = |path: &str| (RouteMethod::Put, path.replace("C/", &format!("{C}/")));
    for (old, new) in [
        (post("C/checkstatus/logging"), post("C/runtimeoptions/logging/status")),
        (post("C/consentcheck/execution"), post("C/runtimeoptions/execution/status")),
        (post("C/enable"), post("C/runtimeoptions/execution/enable")),
        (post("C/disable"), post("C/runtimeoptions/execution/disable")),
        (post("/runtimeoptions/checkstatus/o"), post("/runtimeoptions/o/status")),
        (post("C/userdocuments/d/consentcheck/o"), post("C/userdocuments/d/runtimeoptions/o/status")),
        (post("/userdocuments/d/checkstatus/o"), post("C/userdocuments/d/runtimeoptions/o/status")),
        (post("/userdocuments/d/runtimeoptions/o/enable"), post("C/userdocuments/d/runtimeoptions/o/enable")),
        (post("/userdocuments/d/runtimeoptions/o/disable"), post("C/userdocuments/d/runtimeoptions/o/disable")),
        (post("C/users/isactive"), post("/users/identities/self/status")),
        (get("/memberdocuments"), get("C/memberdocuments")),
        (put("/memberdocuments/d"), put("C/memberdocuments/d")),
        (get("/memberdocuments/d"), post("C/memberdocuments/d")),
        (post("C/acceptedMemberDocuments/d"), post("C/memberdocuments/accepted/d")),
        (get("/userdocuments"), get("C/userdocuments")),
        (put("/userdocuments/d"), put("C/userdocuments/d")),
        (get("/userdocuments/d"), post("C/userdocuments/d")),
        (post("C/acceptedUserDocuments/d"), post("C/userdocuments/accepted/d")),
        (get("C/secrets/s/cleanroompolicy"), post("C/cleanroompolicy/delegates/secrets/s")),
        (post("C/secrets/s/cleanroompolicy"), put("C/cleanroompolicy/delegates/secrets/s")),
        (get("C/oauth/federation/subjects/s/cleanroompolicy"), post("C/cleanroompolicy/delegates/t/s")),
        (post("C/oauth/federation/subjects/s/cleanroompolicy"), put("C/cleanroompolicy/delegates/t/s")),
        (get("C/cleanroompolicy/delegates/t/s"), post("C/cleanroompolicy/delegates/t/s")),
        (get("C/cleanroompolicy"), post("C/cleanroompolicy")),
        (get("C/deploymentspec"), post("C/deploymentspec")),
        (get("C/deploymentinfo"), post("C/deploymentinfo")),
        (get("C/ca/info"), post("C/ca/status")),
        (get("/oidc/issuerInfo"), post("/oidc/issuerInfo")),
        (get("/users/identities/u"), post("/users/identities/u")),
        (get("/users/invitations/i"), post("/users/invitations/i")),
        (get("/users/proposals/p"), post("/users/proposals/p")),
        (get("/users/proposals/p/status"), post("/users/proposals/p/status")),
    ] {
        let table = table();
        let what = |(verb, path): &(RouteMethod, String)| match table.find(Actor::App, Some(*verb), path) {
            RouteMatch::Route(route, _) => match route.handler {
                RouteHandler::Read(decide) | RouteHandler::Write(decide) => {
                    (route.policies, std::ptr::from_ref(decide).cast::<()>().addr())
                }
                RouteHandler::Attested(decide) => (route.policies, std::ptr::from_ref(decide).cast::<()>().addr()),
                _ => panic!("{path} is not decided"),
            },
            _ => panic!("{path} is not served"),
        };
        assert_eq!(what(&old), what(&new), "{old:?}");
    }
}

/// A new route is blocked until the members confirm a restart, unless it is marked as a read.
#[test]
fn d31_only_reads_are_served_before_restart_is_confirmed() {
    let served = |caller: &Caller| {
        let changes = |route: &&ApiRoute| matches!(route.handler, RouteHandler::Write(_) | RouteHandler::Attested(_));
        let served = all().filter(changes).filter(|route| !route.requires_restart_confirmation(caller));
        served.map(|route| format!("{} {}", route.verb.name(), route.path)).collect::<Vec<_>>()
    };
    let reads = [
        "GET /contracts/{contractId}/terms",
        "POST /contracts/{contractId}/cleanroompolicy/explain",
        "GET /oidc/keys",
        "DELETE /network/nodes/{node_id}",
    ];
    assert_eq!(served(&Caller::anonymous()), reads);
    // Before the restart is confirmed, members and users are also served on the read routes that they share with clean
    // rooms, and members can register their profiles.
    let member = served(&Caller::identified(CallerPolicy::MemberCert, "m"));
    let more: Vec<_> = member.iter().filter(|route| !reads.contains(&route.as_str())).collect();
    assert!(more.iter().all(|route| route.starts_with("POST ")) && more.len() == 12, "{more:?}");
}

#[test]
fn allow_header_lists_supported_methods() {
    let table = table();
    let allow = |path: &str| match table.find(Actor::split_path(path).0, None, Actor::split_path(path).1) {
        RouteMatch::OtherMethods(resource) => resource.allow.clone(),
        _ => String::new(),
    };
    assert_eq!(allow("/app/contracts/1234"), "OPTIONS, POST, PUT");
    assert_eq!(allow("/gov/service/info"), "OPTIONS, GET");
    assert_eq!(allow("/gov/members/proposals:create"), "OPTIONS, POST");
    assert_eq!(allow("/node/primary"), "OPTIONS, GET, HEAD");
    assert_eq!(allow("/node/nope"), "");
}

#[test]
fn every_actor_serves_common_endpoints() {
    for actor in Actor::ALL {
        for path in ["commit", "tx", "receipt", "api"] {
            assert!(find(RouteMethod::Get, &format!("/{}/{path}", actor.name())).is_some());
        }
    }
}

#[test]
fn paths_are_unambiguous_within_actor() {
    let shape = |path: &str| {
        path.split('/')
            .map(|part| {
                if part.starts_with('{') { "{}" } else { part }.to_owned() + part.split('}').nth(1).unwrap_or("")
            })
            .collect::<Vec<_>>()
    };
    let table = table();
    for actor in Actor::ALL {
        let shapes: Vec<_> = table.resources(actor).map(|resource| shape(resource.path)).collect();
        for (index, one) in shapes.iter().enumerate() {
            assert!(!shapes[index + 1..].contains(one), "{one:?}");
        }
    }
}

proptest! {
    #[test]
    fn matched_parameters_reconstruct_path(path in "(/(app|gov|node|contracts|members|[a-z{}:%/]{0,9})){0,7}") {
        let table = table();
        let (actor, rest) = Actor::split_path(&path);
        if let RouteMatch::Route(route, params) = table.find(actor, Some(RouteMethod::Get), rest) {
            // Substituting the parameters into the template must reproduce the path.
            let again = params.iter().fold(route.path.to_owned(), |text, (name, value)| text.replace(&format!("{{{name}}}"), value));
            prop_assert_eq!(again, rest);
        }
    }
}
