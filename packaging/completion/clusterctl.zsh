#compdef clusterctl

local -a candidates
candidates=(${(f)"$(sh /usr/share/clusterctl/words ${(Q)words[1,CURRENT-1]} "${words[CURRENT]}")"})
if [[ $candidates[1] == :files ]]; then
  _files
else
  # _describe separates a candidate from its description with a colon.
  candidates=(${${candidates//:/\\:}/$'\t'/:})
  _describe clusterctl candidates
fi
