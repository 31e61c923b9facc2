#!/bin/sh
# MinIO drops the leading slash of a key when it stores and reads an object, but not from the prefix of a list.
#
# Seen with  MinIO RELEASE.2025-01-20T14-49-07Z (conda-forge), boto3 1.44.5
# Behaviour  PUT and GET of "/a/b" succeed, and the object is stored as "a/b". ListObjectsV2 with the prefix "/a/" then does not
#            return it. A program that finds its objects by listing loses them.
# Seen       {'get': b'x', '/a/': [], 'a/': ['a/b']}
# Workaround src/service/backup/objstore/objstore_archive.c
#
# Needs micromamba, python3 with pip, and the free ports 19470 and 19471. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'kill ${server:-} 2>/dev/null; rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes -p minio/ -c conda-forge minio-server >/dev/null
python3 -m pip install --quiet --target . boto3
HOME=$folder MINIO_ROOT_USER=someone MINIO_ROOT_PASSWORD=something minio/bin/minio server data \
    --address 127.0.0.1:19470 --console-address 127.0.0.1:19471 >log 2>&1 &
server=$!

python3 - <<'PYTHON'
import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

s3 = boto3.client("s3", endpoint_url="http://127.0.0.1:19470", aws_access_key_id="someone", aws_secret_access_key="something",
                  region_name="us-east-1", config=Config(retries={"max_attempts": 10}))
s3.create_bucket(Bucket="bucket")
s3.put_object(Bucket="bucket", Key="/a/b", Body=b"x")
seen = {"get": s3.get_object(Bucket="bucket", Key="/a/b")["Body"].read()}
for prefix in ("/a/", "a/"):
    try:
        seen[prefix] = [o["Key"] for o in s3.list_objects_v2(Bucket="bucket", Prefix=prefix, Delimiter="/").get("Contents", [])]
    except ClientError as e:
        seen[prefix] = e.response["Error"]["Code"]
print(seen)
raise SystemExit(seen != {"get": b"x", "/a/": [], "a/": ["a/b"]})
PYTHON
