package godoc_test

import (
	"go/doc/comment"
	"path"
	"strings"
)

// markdown converts a doc comment to Markdown blocks, each followed by an empty line.
func (p *sourcePackage) markdown(text string) string {
	var out strings.Builder
	for _, block := range p.doc.Parser().Parse(text).Content {
		switch block := block.(type) {
		case *comment.Heading:
			out.WriteString("**" + p.spans(block.Text) + "**\n")
		case *comment.Paragraph:
			out.WriteString(wrapped(p.spans(block.Text), "", ""))
		case *comment.Code:
			out.WriteString("```text\n" + block.Text + "```\n")
		case *comment.List:
			for _, item := range block.Items {
				out.WriteString(wrapped(p.spans(item.Content[0].(*comment.Paragraph).Text), "- ", "  "))
			}
		}
		out.WriteString("\n")
	}
	return out.String()
}

// inline converts a doc comment to one line of Markdown, for a table cell.
func (p *sourcePackage) inline(text string) string {
	return strings.Join(strings.Fields(p.markdown(text)), " ")
}

var markdownEscaper = strings.NewReplacer("*", `\*`, "<", `\<`, "|", `\|`)

// spans converts running text. A link to a declaration becomes code, followed by the value if it is a constant.
func (p *sourcePackage) spans(text []comment.Text) string {
	var out strings.Builder
	for _, span := range text {
		switch span := span.(type) {
		case comment.Plain:
			out.WriteString(markdownEscaper.Replace(string(span)))
		case comment.Italic:
			out.WriteString(markdownEscaper.Replace(string(span)))
		case *comment.Link:
			out.WriteString(span.URL)
		case *comment.DocLink:
			out.WriteString("`" + path.Base(string(span.Text[0].(comment.Plain))) + "`")
			if value := p.constant(span.ImportPath, span.Name); value != "" && span.Recv == "" {
				out.WriteString(" (" + value + ")")
			}
		}
	}
	return out.String()
}

// wrapped breaks text into lines of at most 120 columns. The first line starts with first, the others with rest.
func wrapped(text, first, rest string) string {
	var out strings.Builder
	line := first
	for i, word := range strings.Fields(text) {
		switch {
		case i == 0:
			line += word
		// At the start of a line, "-" or "+" would begin a Markdown list.
		case len(line)+1+len(word) > 120 && word != "-" && word != "+":
			out.WriteString(line + "\n")
			line = rest + word
		default:
			line += " " + word
		}
	}
	return out.String() + line + "\n"
}
