//! The length that the storage reports becomes the `Content-Length` at which a workload stops reading.

use super::*;

const AGE_CHUNK: usize = 64 << 10;

/// Serves the whole of a file, but reports it as `missing` bytes shorter.
async fn understating_server(file: Bytes, missing: usize, has_ranges: bool) -> String {
    let claimed = file.len() - missing;
    let respond = move |headers: HeaderMap| async move {
        let range = headers[header::RANGE].to_str().unwrap().trim_start_matches("bytes=");
        let from: usize = range.split('-').next().unwrap().parse().unwrap();
        let part = [(header::CONTENT_RANGE, format!("bytes {range}/{claimed}"))];
        match (has_ranges, range) {
            (true, _) => (StatusCode::PARTIAL_CONTENT, part, file.slice(from..)).into_response(),
            (false, "0-0") => file.slice(..claimed).into_response(),
            (false, _) => file.into_response(),
        }
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, Router::new().fallback(respond)).into_future());
    url
}

/// Returns the number of bytes that a workload would take for the complete data.
async fn accepted_length(secret: &str, url: String) -> Option<usize> {
    let places = DataPlaces::new(vec![DataPlace::Url(url)]).unwrap();
    let mut found = spawn_blocking(move || places.find("rows")).await.unwrap().unwrap();
    found.files.truncate(1);
    let data = open(secret, found).await.ok()?;
    let length = data.length().unwrap();
    let read = spawn_blocking(move || data.take(length).read_to_end(&mut Vec::new()));
    read.await.unwrap().ok()
}

#[tokio::test]
async fn storage_cannot_cut_data_short_by_understating_its_length() {
    let store = Store::new();
    let secret = store.grant(&GrantedFiles::Any);
    let mut wrong = Vec::new();
    for (size, cuts) in [(1000, &[0, 1, 1000][..]), (2 * AGE_CHUNK + 100, &[0, 1, 100, 110, 116, AGE_CHUNK])] {
        let file = Bytes::from(fs::read(store.put("rows", 1, &vec![7; size])).unwrap());
        for (missing, has_ranges) in cuts.iter().flat_map(|cut| [(*cut, true), (*cut, false)]) {
            let url = understating_server(file.clone(), missing, has_ranges).await;
            if accepted_length(&secret, url).await != (missing == 0).then_some(size) {
                wrong.push((size, missing, has_ranges));
            }
        }
    }
    assert_eq!(wrong, []);
}
