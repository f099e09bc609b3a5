package client_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/sigv4"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/internal/auth"
	"github.com/highlander-io/highlander/test/expect"
)

// awsSignature computes the AWS signature, version 4, of a received request. It follows AWS's documentation and does not use its library.
func awsSignature(r *http.Request, body []byte, scope, signedHeaders, secret string) string {
	var headers strings.Builder
	for name := range strings.SplitSeq(signedHeaders, ";") {
		value := strings.Join(r.Header.Values(name), ",")
		switch name {
		case "host":
			value = r.Host
		case "content-length":
			value = fmt.Sprint(r.ContentLength)
		}
		fmt.Fprintf(&headers, "%s:%s\n", name, strings.Join(strings.Fields(value), " "))
	}
	hash := func(b []byte) string { sum := sha256.Sum256(b); return hex.EncodeToString(sum[:]) }
	path := (&url.URL{Path: r.URL.EscapedPath()}).EscapedPath() // encoded twice, for every service but S3
	canonical := strings.Join([]string{r.Method, path, strings.ReplaceAll(r.URL.Query().Encode(), "+", "%20"),
		headers.String(), signedHeaders, hash(body)}, "\n")
	toSign := strings.Join([]string{"AWS4-HMAC-SHA256", r.Header.Get("X-Amz-Date"), scope, hash([]byte(canonical))}, "\n")
	key := []byte("AWS4" + secret)
	for _, part := range append(strings.Split(scope, "/"), toSign) {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(part))
		key = mac.Sum(nil)
	}
	return hex.EncodeToString(key)
}

// A request arrives with the signature that AWS wants. While there are no credentials, each request looks for them again.
func TestSigV4(t *testing.T) {
	none := filepath.Join(t.TempDir(), "none")
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": "", "AWS_SESSION_TOKEN": "", "AWS_PROFILE": "",
		"AWS_CONFIG_FILE": none, "AWS_SHARED_CREDENTIALS_FILE": none, "AWS_EC2_METADATA_DISABLED": "true",
	} {
		t.Setenv(name, value)
	}
	address := serve(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		authorization := strings.ReplaceAll(r.Header.Get("Authorization"), ",", "")
		var scope, headers, signature string
		_, err := fmt.Sscanf(authorization, "AWS4-HMAC-SHA256 Credential=KEY/%s SignedHeaders=%s Signature=%s", &scope, &headers, &signature)
		if err != nil || !strings.HasSuffix(scope, "/eu-west-1/aps/aws4_request") || signature != awsSignature(r, body, scope, headers, "secret") {
			http.Error(w, "wrong signature: "+authorization, http.StatusForbidden)
		}
	})
	c := open(t, client.Options{
		URL: address + "/workspaces/ws-1/api/v1/remote_write?a=b%20c", Login: auth.Login{SigV4: &sigv4.SigV4Config{Region: "eu-west-1"}},
		UserAgent: "highlander/1", Headers: map[string]string{"X-Key": "a  b"},
	})
	if a := c.Send(t.Context(), request()); a.Outcome != client.Retry || !strings.Contains(a.Text, "credentials") {
		t.Errorf("without credentials: %s, %s", a.Outcome, a)
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "KEY")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	for range 2 {
		if a := c.Send(t.Context(), request()); a.Outcome != client.Delivered {
			t.Errorf("%s, %s", a.Outcome, a)
		}
	}
}

// The file with the AWS credentials gets a new key. After one refusal, requests are signed with it.
func TestNewAWSKeyIsRead(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	writeKey := func(key string) {
		expect.NoError(t, os.WriteFile(file, []byte("[test]\naws_access_key_id="+key+"\naws_secret_access_key=x\n"), 0o600))
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.Header.Get("Authorization"), "NEWKEY") {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer server.Close()
	writeKey("OLDKEY")
	c := expect.Value(client.New(client.Options{URL: server.URL, Login: auth.Login{SigV4: &sigv4.SigV4Config{Region: "eu-west-1", Profile: "test"}}}))
	expect.Equal(t, "outcome with the old key", c.Send(t.Context(), request()).Outcome, client.NotAllowed)
	writeKey("NEWKEY")
	expect.Equal(t, "outcome with the new key", c.Send(t.Context(), request()).Outcome, client.Delivered)
}
