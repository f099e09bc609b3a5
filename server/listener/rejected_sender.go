package listener

import (
	"cmp"
	"net/http"
	"strings"
)

// isRetried reports whether the sender of a request keeps its samples after a 4xx status, and sends them again.
func isRetried(r *http.Request, status int) bool {
	switch product, _, _ := strings.Cut(r.UserAgent(), "/"); product {
	case "highlander", "highlander-doctor":
		return status != http.StatusBadRequest
	case "vmagent":
		return status != http.StatusBadRequest && status != http.StatusUnsupportedMediaType
	}
	return false
}

// claimsOf returns the user and the group that a rejected request names. An unknown user is omitted, because it may be
// a password in the wrong field.
func (r *Rejections) claimsOf(request *http.Request) (user, group string) {
	if name, _, isGiven := request.BasicAuth(); isGiven && r.isUser != nil && r.isUser(name) {
		user = name
	}
	const groupBytesMax = 256
	group = cmp.Or(request.URL.Query().Get("highlander_group"), request.Header.Get("X-Highlander-Group"))
	return user, strings.ToValidUTF8(group[:min(len(group), groupBytesMax)], "")
}

func (p *Port) isUser(name string) bool {
	files := p.files.Load()
	if files == nil {
		return false
	}
	file, _ := files.readFile() // after an error, this is the last valid file
	_, exists := file.Users[name]
	return exists
}
