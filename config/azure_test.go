package config_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

const azureApp = "client_id: 00000000-0000-0000-0000-000000000001, tenant_id: 00000000-0000-0000-0000-000000000002"

// These tests only load and check files. They send no request, so no token is fetched.
func TestEveryFormOfAzureIsAcceptedAndMasked(t *testing.T) {
	for _, form := range []string{
		"managed_identity: {}", "managed_identity: {client_id: ''}, cloud: azurechina", "sdk: {}, scope: api://x/.default",
		"workload_identity: {" + azureApp + "}", "oauth: {" + azureApp + ", client_secret: SECRET}",
		"certificate: {" + azureApp + ", certificate_path: c.pfx, certificate_password: SECRET}",
	} {
		c := validConfig(t, destinationWith("azuread: {"+form+"}"))
		shown := string(expect.Value(c.Marshal()))
		expect.Equal(t, "a secret is shown of "+form, strings.Contains(shown, "SECRET"), false)
		again := validConfig(t, shown)
		expect.Equal(t, "the shown file keeps "+form, again.RemoteWrite[0].AzureAD != nil, true)

		c.Node.Witness = true
		expect.Equal(t, "a witness uses "+form, c.WithoutUnusedCredentials().RemoteWrite[0].AzureAD != nil, false)
	}
	expect.Equal(t, "a witness' file loses the key", slices.Contains(config.CredentialKeys(), "azuread"), true)
}

func TestAzureErrors(t *testing.T) {
	checkErrors(t, [][2]string{
		{destinationWith("azuread: {}"), "line 1: remote_write[0].azuread: must provide an Azure Managed Identity"},
		{destinationWith("azuread: {sdk: {tenantid: a}}"), `line 1: unknown key "remote_write[0].azuread.sdk.tenantid"`},
		{destinationWith("azuread: {sdk: {}, cloud: Public}"), "line 1: remote_write[0].azuread.cloud: expected AzurePublic"},
		{
			destinationWith("azuread: {sdk: {}}, bearer_token: t"),
			"line 1: remote_write[0]: expected only one authentication method, got authorization and azuread",
		},
	})
}

func TestCheckReadsTheAzureCertificateBesideTheFile(t *testing.T) {
	dir := t.TempDir()
	text := destinationWith("azuread: {certificate: {" + azureApp + ", certificate_path: app.pem}}")
	c, _, err := config.Load(write(t, filepath.Join(dir, "highlander.yml"), text), nil)
	expect.NoError(t, err)
	for _, want := range []string{"certificate_path: cannot read the file", "azuread: failed to parse certificate"} {
		_, err = c.Check(time.Now())
		expect.Equal(t, fmt.Sprint(err, " has ", want), strings.Contains(fmt.Sprint(err), want), true)
		write(t, filepath.Join(dir, "app.pem"), "no certificate")
	}
}
