package problems

import (
	"fmt"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/server/listener"
)

// describeRejection returns the problem for a run of rejected writes. It claims a loss only if the sender does not retry.
func (l *Observation) describeRejection(r *listener.Rejection, action string) api.Problem {
	subject := fmt.Sprintf("%d of %s", r.Status, l.Self)
	consequence := "Prometheus does not send rejected samples again."
	if r.IsRetried {
		subject += ", retried"
		consequence = "This sender keeps its samples, and retries them."
	}
	return api.Problem{
		Subject: subject, Since: r.Since, Action: action, Retried: r.IsRetried,
		Text: fmt.Sprintf("%s responds with %d to writes from %s: %s", l.Self, r.Status, rejectedSender(r), r.Reason),
		Detail: fmt.Sprintf("%s got this status, the last one %s ago. %s",
			humanize.Count(r.Requests, "request"), humanize.Duration(max(l.Now.Sub(r.Last), time.Second)), consequence),
	}
}

func rejectedSender(r *listener.Rejection) string {
	var names []string
	if r.User != "" {
		names = append(names, fmt.Sprintf("user %q", r.User))
	}
	if r.Group != "" {
		names = append(names, fmt.Sprintf("group %q", r.Group))
	}
	if len(names) == 0 {
		return r.Client
	}
	return fmt.Sprintf("%s (%s)", r.Client, strings.Join(names, ", "))
}
