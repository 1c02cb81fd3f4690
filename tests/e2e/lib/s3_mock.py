# SPDX-License-Identifier: Apache-2.0
"""An S3 service on loopback with one bucket. It checks signatures and checksums as S3 does, and can be told to fail.

    s3 = S3Mock()
    server = w.server(top='backup "b" { recipients = [...] %s }' % s3.block(prefix="prod/"), env=QUIET).start()
    s3.status = 500
"""
import base64
import collections
import hashlib
import hmac
import http.server
import json
import os
import re
import threading
import urllib.parse
from xml.sax.saxutils import escape

KEY, SECRET, TOKEN = "AKIDEXAMPLE", "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY", "session/token+1=="
STATIC = 'access_key_id = "%s" secret_access_key = "%s"' % (KEY, SECRET)
REGION = "eu-west-2"
# A program must not find the credentials of whoever runs the tests. It treats an empty variable as unset.
QUIET = dict({name: "" for name in os.environ if name.startswith("AWS_")}, AWS_EC2_METADATA_DISABLED="true")

# operation: Put, Get, Delete, List, CreateUpload, PutPart, Complete, Abort or ListUploads
Request = collections.namedtuple("Request", "operation key query")
OPERATIONS = {("PUT", ""): "Put", ("GET", ""): "Get", ("DELETE", ""): "Delete", ("GET", "list-type"): "List",
              ("POST", "uploads"): "CreateUpload", ("PUT", "uploadId"): "PutPart", ("POST", "uploadId"): "Complete",
              ("DELETE", "uploadId"): "Abort", ("GET", "uploads"): "ListUploads"}


def signature(method, target, headers, body, scope, signed, secret=SECRET):
    """AWS Signature Version 4 in hex. scope: date/region/service/aws4_request. signed: the names of signed headers."""
    def mac(key, text):
        return hmac.new(key, text.encode(), hashlib.sha256).digest()
    path, _, query = target.partition("?")
    pairs = sorted((name, urllib.parse.quote(value, safe="")) for name, value in parse_query(query).items())
    canonical = "\n".join([method, path, "&".join("%s=%s" % pair for pair in pairs),
                           *("%s:%s" % (name, headers[name].strip()) for name in signed),
                           "", ";".join(signed), hashlib.sha256(body).hexdigest()])
    text = "\n".join(["AWS4-HMAC-SHA256", headers["x-amz-date"], scope, hashlib.sha256(canonical.encode()).hexdigest()])
    key = ("AWS4" + secret).encode()
    for part in scope.split("/"):
        key = mac(key, part)
    return mac(key, text).hex()


def parse_query(query):
    return dict(urllib.parse.parse_qsl(query, keep_blank_values=True))


def signature_error(request, body):
    """Checks the request of an http.server handler. Returns None, or S3's error code."""
    headers = {name.lower(): value for name, value in request.headers.items()}
    kind, _, rest = headers.get("authorization", "").partition(" ")
    parts = dict(part.strip().split("=", 1) for part in rest.split(",") if "=" in part)
    if kind != "AWS4-HMAC-SHA256":
        return "AccessDenied"
    who, scope = parts["Credential"].split("/", 1)
    signed = parts["SignedHeaders"].split(";")
    if who != KEY or not {"host", "x-amz-date", "x-amz-content-sha256"} <= set(signed):
        return "InvalidAccessKeyId"
    token = headers.get("x-amz-security-token")
    if token is not None and (token != TOKEN or "x-amz-security-token" not in signed):
        return "InvalidToken"
    if headers["x-amz-content-sha256"] != hashlib.sha256(body).hexdigest():
        return "XAmzContentSHA256Mismatch"
    if scope.split("/")[1:] != [REGION, "s3", "aws4_request"]:
        return "AuthorizationHeaderMalformed"
    if not set(signed) <= set(headers):
        return "SignatureDoesNotMatch"
    if parts["Signature"] != signature(request.command, request.path, headers, body, scope, signed):
        return "SignatureDoesNotMatch"
    return None


def element(name, *children, **texts):
    inner = "".join("<%s>%s</%s>" % (tag, escape(str(text), {'"': "&#34;"}), tag) for tag, text in texts.items())
    return "<%s>%s%s</%s>" % (name, inner, "".join(children), name)


def error(status, code, **more):
    return status, element("Error", Code=code, Message="The mock says no.", **more), {}


def etag(data):
    return '"%s"' % hashlib.new("md5", data).hexdigest()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def serve(self):
        length = int(self.headers.get("Content-Length", "0"))
        body = self.rfile.read(length)
        response = self.server.mock.respond(self, body) if len(body) == length else None
        self.close_connection = True
        if response is None:
            return
        status, content, headers = response
        content = content.encode() if isinstance(content, str) else content
        self.send_response(status)
        for name, value in {"Content-Length": len(content), **headers}.items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_PUT = do_POST = do_DELETE = serve

    def handle(self):
        try:
            super().handle()
        except ConnectionError:  # the client timed out, or was killed
            pass


class S3Mock:
    def __init__(self, bucket="backups", host="127.0.0.1"):
        self.bucket = bucket
        self.objects = {}  # key: bytes
        self.uploads = {}  # ID of an unfinished multipart upload: (key, {part number: bytes})
        self.requests = []  # every correctly signed Request
        self.credential_requests = []  # the paths of requests for credentials, see `credentials_env`
        self.page_size = 1000
        self.min_part = 5 << 20  # the smallest size of any part but the last
        # The faults. They apply to the requests for which `when` is true.
        self.when = lambda request: True
        self.status = None  # respond with this error status; 200 is an error in the body of a success
        self.hang = False  # wait until the switch is reset, and then carry out the request
        self.drop = False  # close the connection without a response
        self.other_bytes = False  # change one byte in the response to a GET
        self.refuse_delete = False
        self.hanging = []  # the requests that wait at present
        self.lock = threading.Lock()
        self.server = http.server.ThreadingHTTPServer((host, 0), Handler)
        self.server.mock = self
        self.url = "http://%s:%d" % self.server.server_address
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def block(self, prefix="", region=REGION, bucket=None, credentials=STATIC):
        """The s3 block for a backup block."""
        return 's3 { region = "%s" bucket = "%s" prefix = "%s" endpoint = "%s" %s }' % (
            region, bucket or self.bucket, prefix, self.url, credentials)

    def credentials_env(self):
        """An environment in which this mock is the container's credentials endpoint."""
        return dict(QUIET, AWS_CONTAINER_CREDENTIALS_FULL_URI=self.url + "/credentials")

    def heal(self):
        self.status, self.hang, self.drop, self.other_bytes, self.refuse_delete = None, False, False, False, False
        self.when = lambda request: True

    def keys(self):
        with self.lock:
            return sorted(self.objects)

    def backups(self):
        """The keys of the backup files, verified or not."""
        return [key for key in self.keys() if key.endswith((".tar", ".tar.age"))]

    def count(self, operation):
        return sum(request.operation == operation for request in self.requests)

    def respond(self, http, body):
        """Returns (status, content, headers), or None to close the connection."""
        path, _, query = http.path.partition("?")
        if path.startswith(("/credentials", "/latest/")):
            self.credential_requests.append(path)
            return 200, json.dumps({"AccessKeyId": KEY, "SecretAccessKey": SECRET, "Token": TOKEN}), {}
        code = signature_error(http, body)
        if code:
            return error(400, code, Region=REGION) if code == "AuthorizationHeaderMalformed" else error(403, code)
        bucket, _, key = urllib.parse.unquote(path[1:]).partition("/")
        if bucket != self.bucket:
            return error(404, "NoSuchBucket")
        # A bucket with Object Lock requires the header.
        digest = base64.b64encode(hashlib.new("md5", body).digest()).decode()
        if http.command == "PUT" and http.headers.get("Content-MD5") != digest:
            return error(400, "InvalidDigest")
        query = parse_query(query)
        kind = next((name for name in ("list-type", "uploads", "uploadId") if name in query), "")
        if kind == "list-type" and key:  # only a bucket can be listed
            kind = ""
        request = Request(OPERATIONS[http.command, kind], key, query)
        self.requests.append(request)
        faulty = self.when(request)
        if faulty and self.drop:
            return None
        if faulty and self.status:
            return error(self.status, {403: "AccessDenied", 503: "SlowDown"}.get(self.status, "InternalError"))
        if faulty and self.refuse_delete and request.operation == "Delete":
            return error(403, "AccessDenied")
        if faulty and self.hang:
            self.hanging.append(request)
            while self.hang:
                threading.Event().wait(0.02)
        with self.lock:
            status, content, headers = getattr(self, "on_" + request.operation.lower())(request, http.headers, body)
            if request in self.hanging:
                self.hanging.remove(request)
        if faulty and self.other_bytes and request.operation == "Get" and status < 300:
            content = content[:-1] + bytes([content[-1] ^ 1])
        return status, content, headers

    def on_put(self, request, headers, body):
        self.objects[request.key] = body
        return 200, "", {"ETag": etag(body)}

    def on_get(self, request, headers, body):
        if request.key not in self.objects:
            return error(404, "NoSuchKey")
        data = self.objects[request.key]
        if "Range" not in headers:
            return 200, data, {}
        first, last = map(int, re.fullmatch(r"bytes=(\d+)-(\d+)", headers["Range"]).groups())
        if first >= len(data):
            return error(416, "InvalidRange")
        part = data[first:last + 1]
        return 206, part, {"Content-Range": "bytes %d-%d/%d" % (first, first + len(part) - 1, len(data))}

    def on_delete(self, request, headers, body):
        self.objects.pop(request.key, None)
        return 204, "", {}

    def on_list(self, request, headers, body):
        # The token has characters that need escaping, both in XML and in a URL.
        after = request.query.get("continuation-token", "").removeprefix("a+b/=&<")
        keys = [key for key in sorted(self.objects) if key.startswith(request.query["prefix"]) and key > after]
        page, more = keys[:self.page_size], {"IsTruncated": "false"}
        if len(page) < len(keys):
            more = {"IsTruncated": "true", "NextContinuationToken": "a+b/=&<" + page[-1]}
        contents = [element("Contents", Key=key, Size=len(self.objects[key])) for key in page]
        return 200, element("ListBucketResult", *contents, Prefix=request.query["prefix"], **more), {}

    def on_createupload(self, request, headers, body):
        upload = "upload/%d+=" % len(self.requests)
        self.uploads[upload] = request.key, {}
        return 200, element("InitiateMultipartUploadResult", Key=request.key, UploadId=upload), {}

    def on_putpart(self, request, headers, body):
        if request.query["uploadId"] not in self.uploads:
            return error(404, "NoSuchUpload")
        self.uploads[request.query["uploadId"]][1][int(request.query["partNumber"])] = body
        return 200, "", {"ETag": etag(body)}

    def on_complete(self, request, headers, body):
        if request.query["uploadId"] not in self.uploads:
            return error(404, "NoSuchUpload")
        parts = sorted(self.uploads[request.query["uploadId"]][1].items())
        named = re.findall(r"<Part><PartNumber>(\d+)</PartNumber><ETag>(.*?)</ETag></Part>", body.decode())
        if named != [(str(number), etag(data)) for number, data in parts]:
            return error(400, "InvalidPart")
        if any(len(data) < self.min_part for _, data in parts[:-1]):
            return error(400, "EntityTooSmall")
        del self.uploads[request.query["uploadId"]]
        self.objects[request.key] = b"".join(data for _, data in parts)
        return 200, element("CompleteMultipartUploadResult", Key=request.key), {}

    def on_abort(self, request, headers, body):
        return (204, "", {}) if self.uploads.pop(request.query["uploadId"], None) else error(404, "NoSuchUpload")

    def on_listuploads(self, request, headers, body):
        uploads = [element("Upload", Key=key, UploadId=upload) for upload, (key, _) in self.uploads.items()
                   if key.startswith(request.query["prefix"])]
        return 200, element("ListMultipartUploadsResult", *uploads, IsTruncated="false"), {}
