package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

const (
	amazonEndpoint = "https://s3.amazonaws.com"
	// partBytes is the memory that an upload takes. S3 allows 10,000 parts, so a backup can have 156 GiB.
	partBytes = 16 << 20
	// requestAttempts is low, because whoever takes a backup tries again later, and should report the failure soon.
	requestAttempts = 3
)

var (
	urlParameters    = []string{"endpoint", "region", "credentials"}
	errNoCredentials = errors.New("no S3 credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, " +
		"or AWS_SHARED_CREDENTIALS_FILE, or add credentials=iam to the URL")
)

// bucket is the storage under a prefix in an S3 bucket.
type bucket struct {
	client *minio.Client
	keys   *credentials.Credentials
	name   string
	// prefix has no slash at either end.
	prefix string
	// query is that of the URL, with its question mark.
	query string
}

// newBucket reads a URL. Its errors do not repeat the URL, which may have been given with a secret in it.
func newBucket(location string) (*bucket, error) {
	u, err := url.Parse(location)
	if err != nil || u.Scheme != "s3" || u.Host == "" || u.Fragment != "" {
		return nil, errors.New("expected a path, or a URL such as s3://bucket/prefix?endpoint=https://host:9000; " +
			"put ./ before a path that looks like a URL")
	}
	if u.User != nil {
		return nil, errors.New("expected a URL without keys; give them in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	if u.Port() != "" || s3utils.CheckValidBucketName(u.Host) != nil {
		return nil, errors.New("expected the name of a bucket after s3://; " +
			"name a server as in s3://bucket?endpoint=https://host:9000")
	}
	parameters, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, errors.New("expected parameters such as ?endpoint=https://host:9000&region=eu-west-1")
	}
	for name, values := range parameters {
		if !slices.Contains(urlParameters, name) || len(values) > 1 {
			return nil, fmt.Errorf("expected only the parameters %s, each at most once", strings.Join(urlParameters, ", "))
		}
	}
	b := &bucket{name: u.Host, prefix: strings.Trim(u.Path, "/")}
	if u.RawQuery != "" {
		b.query = "?" + u.RawQuery
	}
	return b, b.configure(parameters)
}

// configure takes the endpoint, the region and the keys from the URL, or else from the variables of the AWS tools.
func (b *bucket) configure(parameters url.Values) error {
	address := cmp.Or(
		parameters.Get("endpoint"),
		os.Getenv("AWS_ENDPOINT_URL_S3"),
		os.Getenv("AWS_ENDPOINT_URL"),
		amazonEndpoint,
	)
	endpoint, err := url.Parse(address)
	valid := err == nil && (endpoint.Scheme == "http" || endpoint.Scheme == "https") && endpoint.Host != "" &&
		endpoint.User == nil && endpoint.RawQuery == "" && strings.Trim(endpoint.Path, "/") == ""
	if !valid {
		return errors.New("expected an endpoint (or AWS_ENDPOINT_URL) such as https://host:9000, without a path or keys")
	}
	switch parameters.Get("credentials") {
	case "":
		b.keys = credentials.NewChainCredentials([]credentials.Provider{
			&credentials.EnvAWS{},
			&credentials.FileAWSCredentials{},
		})
	case "iam": // only on request: elsewhere, asking the metadata service turns a missing key into a long wait
		b.keys = credentials.NewIAM("")
	default:
		return errors.New("expected credentials=iam, or no such parameter")
	}
	b.client, err = minio.New(endpoint.Host, &minio.Options{
		Creds:      b.keys,
		Secure:     endpoint.Scheme == "https",
		Region:     cmp.Or(parameters.Get("region"), os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
		MaxRetries: requestAttempts,
	})
	return err
}

// checkKeys refuses to go on without keys. The client would send anonymous requests, and report only that they are denied.
func (b *bucket) checkKeys() error {
	keys, err := b.keys.GetWithContext(b.client.CredContext())
	if err != nil {
		return fmt.Errorf("get S3 credentials: %w", err)
	}
	if keys.AccessKeyID == "" || keys.SecretAccessKey == "" {
		return errNoCredentials
	}
	return nil
}

func (b *bucket) key(name string) string {
	if b.prefix == "" || name == "" {
		return b.prefix + name
	}
	return b.prefix + "/" + name
}

func (b *bucket) locationOf(name string) string {
	u := url.URL{Scheme: "s3", Host: b.name, Path: b.key(name)}
	return u.String() + b.query
}

func (b *bucket) split() (parent *bucket, name string) {
	above := *b
	above.prefix, name = path.Split(b.prefix)
	above.prefix = strings.TrimSuffix(above.prefix, "/")
	return &above, name
}

// put relies on S3 to show an object only when its upload is complete.
func (b *bucket) put(ctx context.Context, name string, write func(io.Writer) error, check func(io.Reader) error) error {
	if err := b.checkKeys(); err != nil {
		return err
	}
	if err := b.upload(ctx, name, write); err != nil {
		return err
	}
	stored, err := b.open(ctx, name)
	if err == nil {
		err = errors.Join(check(stored), stored.Close())
	}
	if err != nil {
		return errors.Join(err, b.remove(ctx, name))
	}
	return nil
}

func (b *bucket) upload(ctx context.Context, name string, write func(io.Writer) error) error {
	content := Pipe(ctx, func(_ context.Context, to io.Writer) error { return write(to) })
	defer content.Close()
	const unknownSize = -1
	_, err := b.client.PutObject(ctx, b.name, b.key(name), content, unknownSize, minio.PutObjectOptions{
		PartSize: partBytes,
		// Every S3-compatible server checks an MD5 sum, but not all understand a body that is signed in chunks.
		SendContentMd5:       true,
		DisableContentSha256: true,
	})
	return err
}

func (b *bucket) open(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := b.checkKeys(); err != nil {
		return nil, err
	}
	object, _, _, err := minio.Core{Client: b.client}.GetObject(ctx, b.name, b.key(name), minio.GetObjectOptions{})
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		err = fs.ErrNotExist
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", b.locationOf(name), err)
	}
	return object, nil
}

func (b *bucket) list(ctx context.Context) (map[string]int64, error) {
	if err := b.checkKeys(); err != nil {
		return nil, err
	}
	prefix := b.prefix
	if prefix != "" {
		prefix += "/"
	}
	sizes := map[string]int64{}
	for object := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: prefix}) {
		if object.Err != nil {
			return nil, object.Err
		}
		sizes[strings.TrimPrefix(object.Key, prefix)] = object.Size
	}
	return sizes, ctx.Err() // the list ends in silence with the context
}

func (b *bucket) remove(ctx context.Context, name string) error {
	return b.client.RemoveObject(ctx, b.name, b.key(name), minio.RemoveObjectOptions{})
}
