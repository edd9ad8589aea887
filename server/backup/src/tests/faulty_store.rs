//! An in-memory object store that injects the faults and restrictions of real stores.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload,
    ObjectMeta, ObjectStore, PutMode, PutMultipartOptions, PutOptions, PutPayload, PutResult,
    Result, UploadPart,
};

use crate::{Reader, Store};

#[derive(Debug, Default)]
pub(super) struct Bucket {
    pub(super) objects: BTreeMap<String, Bytes>,
    /// Number of writes that still succeed before all writes fail.
    pub(super) writes_left: Option<usize>,
    /// Whether the first failing write takes effect anyway, as if only its response were lost.
    pub(super) loses_answer: bool,
    /// The number of objects at which the bucket is full.
    pub(super) objects_max: Option<usize>,
    pub(super) lacks_conditional_put: bool,
    pub(super) demands_checksums: bool,
    /// Whether the bucket refuses deletions.
    pub(super) is_locked: bool,
    /// Number of bytes after which each download is interrupted.
    pub(super) breaks_after: Option<usize>,
    pub(super) uploaded: u64,
    pub(super) open_uploads: usize,
}

#[derive(Debug, Clone, Default)]
pub(super) struct FaultyStore {
    bucket: Arc<Mutex<Bucket>>,
    sends_checksums: bool,
}

fn failure(why: &str) -> Error {
    Error::Generic {
        store: "test",
        source: why.into(),
    }
}

impl FaultyStore {
    pub(super) fn bucket(&self) -> MutexGuard<'_, Bucket> {
        self.bucket.lock().unwrap()
    }

    pub(super) fn store(&self) -> Store {
        let mut store = Store::with_client("memory:///", Arc::new(self.clone()), Path::default());
        store.retry_pause = Duration::ZERO;
        store.with_checksums = Some(Arc::new(Self {
            sends_checksums: true,
            ..self.clone()
        }));
        store
    }

    pub(super) fn reader(&self) -> Reader {
        Reader::new(self.store(), None)
    }

    pub(super) fn paths(&self, folder: &str) -> Vec<String> {
        let bucket = self.bucket();
        let paths = bucket.objects.keys().filter(|p| p.starts_with(folder));
        paths.cloned().collect()
    }

    /// Flips a bit in the middle of an object.
    pub(super) fn damage(&self, path: &str) {
        let mut bucket = self.bucket();
        let mut content = bucket.objects[path].to_vec();
        let middle = content.len() / 2;
        content[middle] ^= 4;
        bucket.objects.insert(path.to_owned(), content.into());
    }

    fn check_checksum(&self) -> Result<()> {
        match self.bucket().demands_checksums && !self.sends_checksums {
            true => Err(failure(
                "400 Bad Request: Content-MD5 OR x-amz-checksum- HTTP header is required",
            )),
            false => Ok(()),
        }
    }

    /// Panics if the object exists: nothing may ever be replaced.
    fn write(&self, path: &Path, content: Bytes) -> Result<PutResult> {
        let mut bucket = self.bucket();
        if bucket
            .objects_max
            .is_some_and(|max| bucket.objects.len() >= max)
        {
            return Err(failure("507 Insufficient Storage"));
        }
        let fails = bucket.writes_left == Some(0);
        if !fails || std::mem::take(&mut bucket.loses_answer) {
            bucket.uploaded += content.len() as u64;
            let before = bucket.objects.insert(path.to_string(), content);
            assert!(before.is_none(), "{path} was replaced");
        }
        bucket.writes_left = bucket.writes_left.map(|left| left.saturating_sub(1));
        let written = PutResult {
            e_tag: None,
            version: None,
            extensions: Default::default(),
        };
        (!fails)
            .then_some(written)
            .ok_or_else(|| failure("no answer"))
    }
}

impl fmt::Display for FaultyStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("faulty")
    }
}

fn meta(path: &str, content: &Bytes) -> ObjectMeta {
    ObjectMeta {
        location: Path::parse(path).unwrap(),
        last_modified: Default::default(),
        size: content.len() as u64,
        e_tag: None,
        version: None,
    }
}

#[async_trait::async_trait]
impl ObjectStore for FaultyStore {
    async fn put_opts(&self, to: &Path, what: PutPayload, how: PutOptions) -> Result<PutResult> {
        self.check_checksum()?;
        if how.mode == PutMode::Create {
            if self.bucket().lacks_conditional_put {
                return Err(failure("non-2xx status code: 501 Not Implemented"));
            }
            if self.bucket().objects.contains_key(to.as_ref()) {
                let (path, source) = (to.to_string(), "412".into());
                return Err(Error::AlreadyExists { path, source });
            }
        }
        self.write(to, what.into())
    }

    async fn put_multipart_opts(
        &self,
        to: &Path,
        _: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.bucket().open_uploads += 1;
        Ok(Box::new(FaultyUpload(self.clone(), to.clone(), Vec::new())))
    }

    async fn get_opts(&self, from: &Path, how: GetOptions) -> Result<GetResult> {
        let bucket = self.bucket();
        let Some(content) = bucket.objects.get(from.as_ref()) else {
            let (path, source) = (from.to_string(), "404".into());
            return Err(Error::NotFound { path, source });
        };
        let len = content.len() as u64;
        let range = how
            .range
            .map_or(0..len, |range| range.as_range(len).unwrap());
        let rest = content.slice(usize::try_from(range.start).unwrap()..);
        let chunks = match bucket.breaks_after.filter(|limit| *limit < rest.len()) {
            Some(limit) => vec![Ok(rest.slice(..limit)), Err(failure("connection reset"))],
            None => vec![Ok(rest)],
        };
        Ok(GetResult {
            payload: GetResultPayload::Stream(stream::iter(chunks).boxed()),
            meta: meta(from.as_ref(), content),
            range,
            attributes: Default::default(),
            extensions: Default::default(),
        })
    }

    fn delete_stream(
        &self,
        all: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        let store = self.clone();
        let delete = move |path: Result<Path>| {
            let (path, mut bucket) = (path?, store.bucket());
            if bucket.is_locked || bucket.writes_left == Some(0) {
                return Err(failure("403 Forbidden"));
            }
            bucket.objects.remove(path.as_ref());
            Ok(path)
        };
        all.map(delete).boxed()
    }

    fn list(&self, below: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let (prefix, bucket) = (format!("{}/", below.unwrap()), self.bucket());
        let found = bucket.objects.range(prefix.clone()..);
        let found = found.take_while(|(path, _)| path.starts_with(&prefix));
        let found: Vec<_> = found
            .map(|(path, content)| Ok(meta(path, content)))
            .collect();
        stream::iter(found).boxed()
    }

    async fn list_with_delimiter(&self, below: Option<&Path>) -> Result<ListResult> {
        let bucket = self.bucket();
        let all = bucket.objects.iter();
        let mut objects: Vec<_> = all.map(|(path, content)| meta(path, content)).collect();
        objects.retain(|object| object.location.parent().as_ref() == below);
        Ok(ListResult {
            common_prefixes: Vec::new(),
            objects,
            extensions: Default::default(),
        })
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> Result<()> {
        Err(failure("backups copy nothing"))
    }
}

#[derive(Debug)]
struct FaultyUpload(FaultyStore, Path, Vec<u8>);

#[async_trait::async_trait]
impl MultipartUpload for FaultyUpload {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        self.2.extend_from_slice(&Bytes::from(data));
        Box::pin(std::future::ready(self.0.check_checksum()))
    }

    async fn complete(&mut self) -> Result<PutResult> {
        let written = self.0.write(&self.1, std::mem::take(&mut self.2).into())?;
        self.0.bucket().open_uploads -= 1;
        Ok(written)
    }

    async fn abort(&mut self) -> Result<()> {
        self.0.bucket().open_uploads -= 1;
        Ok(())
    }
}
