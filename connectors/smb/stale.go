package smb

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/cloudsoda/go-smb2"

	"github.com/runink/runink/internal/filelist"
	"github.com/runink/runink/sdk/connector"
)

// replace publishes the files, and then deletes the owner's other files.
func (p *publication) replace(ctx context.Context, owner, id string) error {
	dir, list := p.endpoint.commonDir(), path.Join(p.stateDir, filelist.Prefix+owner)
	unlessMissing := func(try func(*smb2.Share) error) error {
		if err := p.do(ctx, try); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	d := filelist.Directory{
		List: p.endpoint.uri(list),
		ReadList: func() (text []byte, err error) {
			err = unlessMissing(func(share *smb2.Share) (err error) {
				text, err = share.ReadFile(list)
				return err
			})
			return text, err
		},
		WriteList: func(text []byte) error { return p.writeAtomically(ctx, list, string(text)) },
		Version: func(name string) (stamp string, err error) {
			err = unlessMissing(func(share *smb2.Share) error {
				info, err := share.Stat(path.Join(dir, name))
				if err == nil {
					stamp = fmt.Sprint(info.Size(), " ", version(info))
				}
				return err
			})
			return stamp, err
		},
		Remove: func(name string) error {
			return unlessMissing(func(share *smb2.Share) error { return share.Remove(path.Join(dir, name)) })
		},
	}
	var names []string
	for _, f := range p.files {
		file, err := parseURI(f.URI)
		if err != nil {
			return err
		}
		names = append(names, strings.TrimPrefix(path.Clean(file.path), dir+"/"))
	}
	return d.Publish(ctx, id, names, func() error { return p.publish(ctx) })
}

func (p *publication) writeAtomically(ctx context.Context, name, text string) error {
	temp := name + "." + rand.Text()
	if err := p.do(ctx, func(share *smb2.Share) error { return share.MkdirAll(p.stateDir, 0o755) }); err != nil {
		return err
	}
	if err := p.write(ctx, temp, connector.File{Size: int64(len(text)), ReaderAt: strings.NewReader(text)}); err != nil {
		return err
	}
	return p.moveFile(ctx, temp, name)
}
