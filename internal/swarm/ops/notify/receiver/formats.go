package receiver

import (
	"encoding/json"
	"mime"
	"net/http"
	"net/url"
	"strings"

	"github.com/skep/skep/internal/lib/words"
)

const (
	// maxDiscord leaves room for a code block within Discord's 2,000 characters.
	maxDiscord = 1980
	// gotifyPriority makes Gotify's app notify the user. With the default of 0, it only lists the message.
	gotifyPriority = 5
)

// object is a JSON object.
type object = map[string]any

// encode returns the request for a message. No name in it can become markup or a mention.
func encode(kind string, to *url.URL, m Message) (method string, header http.Header, body []byte) {
	text := m.Title + "\n\n" + m.Text
	// Teams and Gotify get the fields of a webhook too, because a webhook's URL may look like theirs.
	value := object{"title": m.Title, "text": m.Text}
	switch kind {
	case "heartbeat":
		return http.MethodGet, http.Header{}, nil
	case "ntfy":
		return http.MethodPost, http.Header{"Title": {mime.BEncoding.Encode("utf-8", m.Title)}}, []byte(m.Text)
	case "slack":
		text = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace(text)
		value = object{"text": text, "mrkdwn": false, "unfurl_links": false}
	case "discord":
		text = dropParagraphs(strings.ReplaceAll(text, "`", "'"), maxDiscord)
		value = object{"content": "```\n" + text + "\n```", "allowed_mentions": object{"parse": []string{}}}
	case "telegram": // it finds mentions even in plain text
		text = strings.ReplaceAll(text, "@", "＠")
		value = object{"chat_id": to.Query().Get("chat_id"), "text": text, "disable_web_page_preview": true}
	case "gotify":
		value["message"] = m.Text
		value["priority"] = gotifyPriority
		value["extras"] = object{"client::display": object{"contentType": "text/plain"}}
	case "teams":
		value["type"] = "message"
		value["attachments"] = []object{{"contentType": "application/vnd.microsoft.card.adaptive", "content": adaptiveCard(text)}}
	}
	body, _ = json.Marshal(value) // cannot fail for these types
	return http.MethodPost, http.Header{"Content-Type": {"application/json"}}, body
}

// dropParagraphs shortens a text to limit bytes. It cuts between paragraphs, because half of a command may do something else.
func dropParagraphs(text string, limit int) string {
	const notice = "\n\nThere is more: run skep doctor."
	if len(text) <= limit {
		return text
	}
	room := limit - len(notice)
	end := strings.LastIndex(text[:room], "\n\n")
	if end < 0 {
		return words.Shorten(text, room) + notice
	}
	return text[:end] + notice
}

// adaptiveCard returns a card for Teams with a block for each line. Unlike a TextBlock, a TextRun has no Markdown.
func adaptiveCard(text string) object {
	// A TextRun still evaluates these two functions, unless they have a space.
	text = strings.NewReplacer("{{DATE(", "{{ DATE(", "{{TIME(", "{{ TIME(").Replace(text)
	var blocks []object
	spacing := "None"
	for line := range strings.SplitSeq(text, "\n") {
		if line == "" {
			spacing = "Medium"
			continue
		}
		run := object{"type": "TextRun", "text": line}
		blocks = append(blocks, object{"type": "RichTextBlock", "spacing": spacing, "inlines": []object{run}})
		spacing = "None"
	}
	return object{"type": "AdaptiveCard", "version": "1.2", "body": blocks}
}
