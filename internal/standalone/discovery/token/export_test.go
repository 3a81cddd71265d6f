package token

// ParseLocation returns the base URL of the API and the token for the part after token://.
func ParseLocation(rest string, opts map[string]string, getenv func(string) string) (base, token string, err error) {
	at, err := parseTokenURL(rest)
	if err != nil {
		return "", "", err
	}
	u, err := baseURL(at, opts, getenv)
	if err != nil {
		return "", "", err
	}
	return u.String(), at.token, nil
}
